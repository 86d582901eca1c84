//! Runs many independent reads so that they share their round trips.
//!
//! A read is ordinary blocking code. It runs until it needs a statement that has no answer yet, and is abandoned there.
//! The statements of all reads are then sent together, and the reads start again with those answers.

use std::collections::{BTreeMap, HashMap};

use acta_core::{Error, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::connection::Param;
use super::pipeline::Encoded;
use super::session::Session;

/// A statement and its parameters.
type Question = (String, Vec<(Encoded, Type)>);

/// The answers that one read has got so far.
#[derive(Default)]
pub(super) struct Answers {
    /// In the order of its statements.
    known: Vec<Vec<Row>>,
    used: usize,
    /// The statement at which it has stopped.
    missing: Option<Question>,
}

impl Answers {
    /// The rows of the read's next statement, or else an error that ends the read.
    pub(super) fn next(&mut self, session: &Session, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        if let Some(rows) = self.known.get(self.used) {
            self.used += 1;
            return Ok(rows.clone());
        }
        self.missing.get_or_insert((sql.to_owned(), session.encode_all(params)?));
        Err(Error::conflict("the statement has not been sent yet"))
    }
}

impl Session {
    /// The result of `read` for each item, `width` at a time. A read runs several times, so it must change nothing, and
    /// its statements must depend only on its item and on their answers.
    pub(super) fn in_lockstep<I, T>(
        &self,
        items: &[I],
        width: usize,
        read: impl Fn(&I) -> Result<T>,
    ) -> Result<Vec<T>> {
        let (mut results, mut upcoming) = (BTreeMap::new(), 0..items.len());
        let mut running = Vec::<(usize, Answers)>::new();
        while results.len() < items.len() {
            running.extend(upcoming.by_ref().take(width - running.len()).map(|index| (index, Answers::default())));
            // Reads that stop at the same statement share its answer.
            let mut stopped = HashMap::<Question, Vec<_>>::new();
            for (index, answers) in running.drain(..) {
                self.answers.replace(Some(Answers { used: 0, ..answers }));
                let result = read(&items[index]);
                let mut answers = self.answers.take().unwrap_or_default();
                match answers.missing.take() {
                    Some(question) => stopped.entry(question).or_default().push((index, answers)),
                    None => drop(results.insert(index, result?)),
                }
            }
            let (questions, reads): (Vec<_>, Vec<_>) = stopped.into_iter().unzip();
            for (rows, reads) in self.ask(&questions)?.into_iter().zip(reads) {
                for (index, mut answers) in reads {
                    answers.known.push(rows.clone());
                    running.push((index, answers));
                }
            }
        }
        Ok(results.into_values().collect())
    }

    fn ask(&self, questions: &[Question]) -> Result<Vec<Vec<Row>>> {
        let params: Vec<_> = questions.iter().map(|(_, values)| Encoded::params(values)).collect();
        self.pipelined(questions.iter().zip(&params).map(|((sql, _), params)| (&sql[..], &params[..])))
    }
}
