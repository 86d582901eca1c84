//! Collects the rules' writes, so that each kind takes one statement however many rows it changes.

use std::collections::{BTreeMap, HashMap};

use acta_core::model::{KeyRecord, Lane, LaneNumber};
use acta_core::{Detail, JobState, Label, Result};
use tokio_postgres::types::Type;

use crate::postgres::connection::Param;
use crate::postgres::pipeline::Encoded;
use crate::postgres::session::{Session, statement};

/// A write, with what the [prefetched values](super::known) need to follow it. Most begin with a job's row.
#[derive(Clone, Copy)]
pub(crate) enum Write<'a> {
    InsertedJob,
    InsertedState,
    Payload(u64),
    Attribute(u64),
    JobKeys(u64),
    State(u64, &'a JobState),
    Detail(u64, &'a Detail),
    Handled,
    Key(&'a Label, Option<&'a KeyRecord>),
    Lane(&'a Lane),
    LaneHolder,
    LaneRemoval(LaneNumber),
    /// Removes a job's steps and signals.
    Forgetting(u64),
    /// Removes one of a job's steps, and maybe links to its children.
    Cut(u64),
    Signal,
    Step(u64, &'a str),
    Event,
    Deletion(u64),
}

/// The writes that share a statement: their place in the order of sending, and that statement, which takes an array for
/// each column.
type Kind = (u8, &'static str);

impl Write<'_> {
    fn kind(self) -> Kind {
        match self {
            Self::InsertedJob => (0, statement!("insert_jobs")),
            Self::InsertedState => (1, statement!("insert_states")),
            Self::Payload(_) => (2, statement!("save_payloads")),
            Self::Attribute(_) => (3, statement!("save_attributes")),
            Self::State(..) => (4, statement!("save_states")),
            Self::Detail(..) => (5, statement!("save_details")),
            Self::Handled => (6, statement!("index_handled")),
            Self::Key(..) => (7, statement!("save_keys")),
            Self::Lane(_) => (8, statement!("save_lanes")),
            Self::LaneHolder => (9, statement!("save_lane_holders")),
            Self::LaneRemoval(_) => (10, statement!("remove_lanes")),
            Self::Forgetting(_) => (11, statement!("delete_steps")),
            Self::Cut(_) => (11, statement!("cut_steps")),
            Self::Signal => (12, statement!("push_signals")),
            Self::Step(..) => (13, statement!("save_steps")),
            Self::Event => (14, statement!("record")),
            Self::Deletion(_) => (15, statement!("forget")),
            Self::JobKeys(_) => (16, statement!("save_job_keys")),
        }
    }

    /// Whether a write replaces an earlier one with the same first value.
    fn replaces(self) -> bool {
        matches!(
            self,
            Self::Payload(_)
                | Self::State(..)
                | Self::Detail(..)
                | Self::Handled
                | Self::Key(..)
                | Self::Lane(_)
                | Self::LaneHolder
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
    by_kind: BTreeMap<Kind, Columns>,
    pub(crate) has_steps_or_signals: bool,
    bytes: usize,
}

impl Writes {
    /// Adds a write, given the values of one row.
    pub(crate) fn add(&mut self, session: &Session, write: Write<'_>, row: &[Param<'_>]) -> Result<()> {
        /// The size at which the writes are sent, so that a copy of a ledger is not collected in memory.
        const MAX_BYTES: usize = 8 << 20;
        let values = row.iter().map(|param| session.encode(param)).collect::<Result<Vec<_>>>()?;
        self.bytes += values.iter().map(Encoded::size).sum::<usize>();
        self.has_steps_or_signals |= matches!(write, Write::Step(..) | Write::Signal);
        let Columns { columns, indexes } = self.by_kind.entry(write.kind()).or_insert_with(|| Columns {
            columns: row.iter().map(|(_, of_type)| (Vec::new(), array_of(of_type))).collect(),
            indexes: HashMap::new(),
        });
        let end = columns[0].0.len();
        let index = if write.replaces() { *indexes.entry(values[0].clone()).or_insert(end) } else { end };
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

    /// Leaves the writes to the session, which sends them ahead of its next statement.
    pub(crate) fn hand_over(&mut self, session: &Session) -> Result<()> {
        for ((_, sql), Columns { columns, .. }) in std::mem::take(self).by_kind {
            let params: Vec<Param<'_>> =
                columns.iter().map(|(column, of_type)| (column as _, of_type.clone())).collect();
            session.defer(sql, &params)?;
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
