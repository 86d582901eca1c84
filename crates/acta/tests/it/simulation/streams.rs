//! Readers that follow the jobs which emit, and the guarantee about what they see.

use std::collections::BTreeMap;

use acta::{JobId, State};

use super::handlers::Act;
use super::world::World;
use crate::streams::Reader;

pub(super) type Readers = BTreeMap<JobId, Reader>;

fn whole_text(act: Act) -> Option<&'static str> {
    match act {
        Act::SaveSteps => Some("begin a b c end"),
        Act::Sleep => Some("a b c"),
        _ => None,
    }
}

impl World {
    /// The reader of each running job resumes from its cursor. With `is_over`, all do.
    pub(super) fn follow_streams(&self, readers: &mut Readers, is_over: bool) {
        let journal = self.journal.lock().unwrap();
        for run in journal.runs.iter().filter(|run| is_over || run.ended_at.is_none()) {
            let (Some(whole), id) = (whole_text(run.task.act), &run.job.identity.id) else { continue };
            let (reader, mut late) = (readers.entry(id.clone()).or_default(), Reader::default());
            let text = self.io.block_on(reader.read_on(&self.ledger, id, false)).text();
            let has_succeeded = is_over && self.io.block_on(self.fixture.state(id)) == State::Succeeded;
            let is_right = if has_succeeded { text == whole } else { whole.starts_with(&text) };
            assert!(is_right, "{}\n{}\n{id} shows each event once: {text}", journal.story.join("\n"), self.title);
            if is_over {
                assert_eq!(self.io.block_on(late.read_on(&self.ledger, id, false)).numbered(), reader.numbered());
            }
        }
    }
}
