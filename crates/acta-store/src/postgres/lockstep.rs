//! Runs many independent reads so that they share their round trips.
//!
//! A read is ordinary blocking code. It runs until it needs a statement that has no answer yet, and is abandoned there.
//! The statements of all reads are then sent together, and the reads start again with those answers.

use std::collections::{HashMap, HashSet};

use acta_core::value::if_found;
use acta_core::{Error, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::connection::Param;
use super::pipeline::Encoded;
use super::session::Session;

/// The most rounds in lockstep. Each round repeats the work of the reads, so the reads that need more rounds continue
/// one at a time. They still share answers.
const MAX_ROUNDS: usize = 16;
/// How many jobs are read together.
const JOBS_AT_ONCE: usize = 200;

/// A statement and its parameters.
type Question = (String, Vec<(Encoded, Type)>);

/// The answers that the reads have got so far.
#[derive(Default)]
pub(super) struct Answers {
    known: HashMap<Question, Vec<Row>>,
    /// Whether a read stops at a statement without an answer, rather than sending it.
    stops: bool,
    /// The statement at which the current read has stopped.
    missing: Option<Question>,
}

impl Answers {
    /// The statement's rows, or else [`Error::Postponed`], which ends the current read.
    pub(super) fn get(&mut self, session: &Session, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        let question = (sql.to_owned(), session.encode_all(params)?);
        if !self.known.contains_key(&question) {
            if self.stops {
                self.missing.get_or_insert(question);
                return Err(Error::Postponed);
            }
            self.ask(session, vec![question.clone()])?;
        }
        Ok(self.known[&question].clone())
    }

    fn ask(&mut self, session: &Session, questions: Vec<Question>) -> Result<()> {
        let params: Vec<_> = questions.iter().map(|(_, values)| Encoded::params(values)).collect();
        let rows =
            session.pipelined(questions.iter().zip(&params).map(|((sql, _), params)| (&sql[..], &params[..])))?;
        self.known.extend(questions.into_iter().zip(rows));
        Ok(())
    }
}

impl Session {
    /// The result of `read` for each item, or `None` if its job is missing. Several items are read in lockstep.
    pub(super) fn for_each_job<I, T>(&self, items: &[I], read: impl Fn(&I) -> Result<T>) -> Result<Vec<Option<T>>> {
        let read = |item: &I| if_found(read(item).map(Some));
        match items {
            [only] => Ok(vec![read(only)?]),
            _ => self.in_lockstep(items, JOBS_AT_ONCE, read),
        }
    }

    /// The result of `read` for each item, `width` at a time. A read runs several times, so it must change nothing.
    /// Only the statements that go through [`Session::all`], directly or not, share round trips.
    pub(super) fn in_lockstep<I, T>(
        &self,
        items: &[I],
        width: usize,
        read: impl Fn(&I) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all = Vec::with_capacity(items.len());
        for chunk in items.chunks(width) {
            let mut results: Vec<_> = chunk.iter().map(|_| None).collect();
            let mut answers = Answers::default();
            for round in 0..=MAX_ROUNDS {
                let mut questions = HashSet::new();
                answers.stops = round < MAX_ROUNDS && chunk.len() > 1;
                for (item, result) in chunk.iter().zip(&mut results).filter(|(_, result)| result.is_none()) {
                    self.answers.replace(Some(answers));
                    let outcome = read(item);
                    answers = self.answers.take().unwrap_or_default();
                    // Whatever a postponed read has made of its error, it starts again.
                    match answers.missing.take() {
                        Some(question) => drop(questions.insert(question)),
                        None => *result = Some(outcome?),
                    }
                }
                if questions.is_empty() {
                    break;
                }
                answers.ask(self, questions.into_iter().collect())?;
            }
            all.extend(results.into_iter().flatten());
        }
        Ok(all)
    }
}
