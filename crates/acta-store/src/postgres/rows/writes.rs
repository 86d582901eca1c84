//! Collects the rules' writes, so that each kind takes one statement however many rows it changes.

use std::collections::{BTreeMap, HashMap};

use acta_core::Result;
use tokio_postgres::types::Type;

use crate::postgres::connection::Param;
use crate::postgres::pipeline::Encoded;
use crate::postgres::session::{Session, statement};

/// The kinds of writes, in the order in which they are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Write {
    InsertedJob,
    InsertedState,
    Payload,
    Attribute,
    State,
    Detail,
    Handled,
    Key,
    Lane,
    LaneHolder,
    LaneRemoval,
    /// Removes a job's steps and signals.
    Forgetting,
    Signal,
    Step,
    Event,
    Deletion,
}

impl Write {
    /// Its statement, which takes an array for each column.
    fn sql(self) -> &'static str {
        match self {
            Self::InsertedJob => statement!("insert_jobs"),
            Self::InsertedState => statement!("insert_states"),
            Self::Payload => statement!("save_payloads"),
            Self::Attribute => statement!("save_attributes"),
            Self::State => statement!("save_states"),
            Self::Detail => statement!("save_details"),
            Self::Handled => statement!("index_handled"),
            Self::Key => statement!("save_keys"),
            Self::Lane => statement!("save_lanes"),
            Self::LaneHolder => statement!("save_lane_holders"),
            Self::LaneRemoval => statement!("remove_lanes"),
            Self::Forgetting => statement!("delete_steps"),
            Self::Signal => statement!("push_signals"),
            Self::Step => statement!("save_steps"),
            Self::Event => statement!("record"),
            Self::Deletion => statement!("forget"),
        }
    }

    /// Whether a write replaces an earlier one with the same first value.
    fn replaces(self) -> bool {
        matches!(
            self,
            Self::Payload | Self::State | Self::Detail | Self::Handled | Self::Key | Self::Lane | Self::LaneHolder
        )
    }
}

/// The pending writes of one kind.
struct Columns {
    columns: Vec<(Vec<Encoded>, Type)>,
    /// The index of the write with each first value.
    indexes: HashMap<Encoded, usize>,
}

/// The writes that have not been sent yet.
#[derive(Default)]
pub(crate) struct Writes {
    by_kind: BTreeMap<Write, Columns>,
    bytes: usize,
}

impl Writes {
    /// Adds a write, given the values of one row.
    pub(crate) fn add(&mut self, session: &Session, kind: Write, row: &[Param<'_>]) -> Result<()> {
        /// The size at which the writes are sent, so that a copy of a ledger is not collected in memory.
        const MAX_BYTES: usize = 8 << 20;
        let values = row.iter().map(|param| session.encode(param)).collect::<Result<Vec<_>>>()?;
        self.bytes += values.iter().map(Encoded::size).sum::<usize>();
        let Columns { columns, indexes } = self.by_kind.entry(kind).or_insert_with(|| Columns {
            columns: row.iter().map(|(_, of_type)| (Vec::new(), array_of(of_type))).collect(),
            indexes: HashMap::new(),
        });
        let end = columns[0].0.len();
        let index = if kind.replaces() { *indexes.entry(values[0].clone()).or_insert(end) } else { end };
        for ((column, _), value) in columns.iter_mut().zip(values) {
            match column.get_mut(index) {
                Some(earlier) => *earlier = value,
                None => column.push(value),
            }
        }
        if self.bytes >= MAX_BYTES {
            self.hand_over(session)?;
            session.together([])?;
        }
        Ok(())
    }

    pub(crate) fn has(&self, kind: Write) -> bool {
        self.by_kind.contains_key(&kind)
    }

    /// Leaves the writes to the session, which sends them ahead of its next statement.
    pub(crate) fn hand_over(&mut self, session: &Session) -> Result<()> {
        for (kind, Columns { columns, .. }) in std::mem::take(self).by_kind {
            let params: Vec<Param<'_>> =
                columns.iter().map(|(column, of_type)| (column as _, of_type.clone())).collect();
            session.defer(kind.sql(), &params)?;
        }
        Ok(())
    }
}

fn array_of(element: &Type) -> Type {
    match *element {
        Type::BOOL => Type::BOOL_ARRAY,
        Type::INT2 => Type::INT2_ARRAY,
        Type::INT4 => Type::INT4_ARRAY,
        Type::INT8 => Type::INT8_ARRAY,
        _ => Type::TEXT_ARRAY,
    }
}
