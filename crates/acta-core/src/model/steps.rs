//! The names under which steps are saved. Any language and any later release can resume a job from them.

use std::fmt;

use crate::model::{MAX_PER_CALL, SPAWN_PREFIX, WAIT_PREFIX};
use crate::value::{Result, check_size, sha256};

/// The prefix of *notes*, the steps that only keep track of waits.
const NOTE_PREFIX: &str = "acta.wait:";
/// Notes have a limit of their own, so that a job can have as many waits as steps.
const MAX_NOTES: usize = 30_000;

/// Precedes the number and the name of each call of a step but the first.
pub const AGAIN_PREFIX: &str = "acta.again:";
/// The longest name that a handler may give a step or a wait, in bytes.
pub const MAX_NAME: usize = 200;
/// The longest name of a saved step, which may have prefixes.
pub const MAX_SAVED_NAME: usize = 256;

/// What a saved step stands for. The *id* of a wait is `<count>:<label>`, or `<count>:<signal>:<label>`. That of a
/// handler's step is a [`CallId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepName<'n> {
    /// The result of a handler's step.
    Handler(&'n str),
    /// The same, if Python has to await it although the step's function is not async.
    Awaited(&'n str),
    /// The children that a spawn has added.
    Spawn(&'n str),
    /// Whether the job takes the new branch of the patch with this label.
    Patch(&'n str),
    /// The numbered entry of the log of signals and timeouts, which only the ledger writes.
    Entry(&'n str),
    /// The failure of the call with this id, which the handler has acted on.
    Failed(&'n str),
    /// `<tries>:<id>`: when a call is tried again after this many failed tries.
    Retry(&'n str),
    /// The handler has dropped the wait with this [key](crate::rules::waits::WaitQuestion::key), as the loser of a race.
    Dropped(&'n str),
    /// The dropped call with this key has given back any signals, and was open for this many milliseconds.
    Returned(&'n str),
    /// The handler has looked at the outcomes of this many children. A run that waits for children begins with 0,
    /// which tells it from a run of release 0.5.
    Seen(&'n str),
    /// How the children of the wait with this id had ended when the handler went on, if some had not succeeded.
    Outcomes(&'n str),
    /// The outcome under this id is that of a call which followed a rolled-back call of its name.
    Undone(&'n str),
    /// Something outside the ledger, such as a timer, has begun the call with this id, or the wait with this saved step,
    /// while other calls were open.
    Late(&'n str),
    /// The first deadline of the unnamed sleep with this number. Releases up to 0.5 had waits without names.
    UnnamedSleep(&'n str),
    /// How many children the unnamed wait with this number covers. A program's phases are such waits.
    UnnamedChildren(&'n str),
    /// The deadline of the sleep with this id.
    Sleep(&'n str),
    /// How many children the wait with this id covers.
    Children(&'n str),
    /// `<number>:<index>`: one of the unnamed sleeps that have had this number.
    Slot(&'n str),
    /// An operator has ended the sleep with this deadline, in milliseconds.
    Woken(&'n str),
    /// The job's log has a warning on this subject.
    Warned(&'n str),
    /// The deadline of the wait for a signal with this id.
    Begun(&'n str),
    /// The entry that has ended that wait. Each signal of a take has one too, whose count is `<count>.<nth>`.
    Ended(&'n str),
    /// The entries that the take of signals with this id has got.
    Inbox(&'n str),
    /// `<kind>:<id>`: the saved step of the unnamed wait that this named one has taken over.
    Named(&'n str),
    /// The full name of a step that was saved inside other steps.
    Inner(&'n str),
    /// The steps that enclose such an inner step.
    Outer(&'n str),
    /// A note that this release does not know.
    OtherNote(&'n str),
}

impl<'n> StepName<'n> {
    /// Tells the kind of a saved step.
    pub fn parse(name: &'n str) -> Self {
        let kinds: [fn(&'n str) -> Self; 26] = [
            Self::Awaited,
            Self::Spawn,
            Self::Patch,
            Self::Entry,
            Self::UnnamedSleep,
            Self::UnnamedChildren,
            Self::Sleep,
            Self::Children,
            Self::Slot,
            Self::Woken,
            Self::Warned,
            Self::Begun,
            Self::Ended,
            Self::Inbox,
            Self::Named,
            Self::Failed,
            Self::Retry,
            Self::Seen,
            Self::Outcomes,
            Self::Undone,
            Self::Late,
            Self::Dropped,
            Self::Returned,
            Self::Inner,
            Self::Outer,
            Self::OtherNote,
        ];
        let matching = |kind: fn(&'n str) -> Self| name.strip_prefix(kind("").parts().0).map(kind);
        kinds.into_iter().find_map(matching).unwrap_or(Self::Handler(name))
    }

    /// The prefix of its kind, and the rest.
    pub fn parts(self) -> (&'static str, &'n str) {
        match self {
            Self::Handler(rest) => ("", rest),
            Self::Awaited(rest) => ("acta.await:", rest),
            Self::Spawn(rest) => (SPAWN_PREFIX, rest),
            Self::Patch(rest) => ("acta.patch:", rest),
            Self::Entry(rest) => ("wait:", rest),
            Self::UnnamedSleep(rest) => ("sleep:", rest),
            Self::UnnamedChildren(rest) => (WAIT_PREFIX, rest),
            Self::Sleep(rest) => ("acta.wait:sleep:", rest),
            Self::Children(rest) => ("acta.wait:children:", rest),
            Self::Slot(rest) => ("acta.wait:slot:", rest),
            Self::Woken(rest) => ("acta.wait:woken:", rest),
            Self::Warned(rest) => ("acta.wait:warned", rest),
            Self::Begun(rest) => ("acta.wait:until:", rest),
            Self::Ended(rest) => ("acta.wait:end:", rest),
            Self::Inbox(rest) => ("acta.wait:inbox:", rest),
            Self::Named(rest) => ("acta.wait:named:", rest),
            Self::Failed(rest) => ("acta.wait:failed:", rest),
            Self::Retry(rest) => ("acta.wait:retry:", rest),
            Self::Dropped(rest) => ("acta.wait:cancelled:", rest),
            Self::Returned(rest) => ("acta.wait:returned:", rest),
            Self::Seen(rest) => ("acta.wait:seen:", rest),
            Self::Outcomes(rest) => ("acta.wait:outcomes:", rest),
            Self::Undone(rest) => ("acta.wait:undone:", rest),
            Self::Late(rest) => ("acta.wait:late:", rest),
            Self::Inner(rest) => ("acta.wait:inner:", rest),
            Self::Outer(rest) => ("acta.wait:outer:", rest),
            Self::OtherNote(rest) => (NOTE_PREFIX, rest),
        }
    }

    /// Whether it counts towards the limit of notes, and not towards that of steps.
    pub fn is_note(self) -> bool {
        self.parts().0.starts_with(NOTE_PREFIX)
    }

    /// The kind among which the step is numbered.
    pub fn kind(self) -> StepKind {
        match self {
            Self::Entry(_) => StepKind::Entry,
            Self::Spawn(_) => StepKind::Spawn,
            Self::Ended(_) => StepKind::End,
            other if other.is_note() => StepKind::OtherNote,
            _ => StepKind::Other,
        }
    }

    /// Whether its value comes from the application. All others hold only times, names and counts.
    pub fn has_application_value(self) -> bool {
        matches!(self, Self::Handler(_) | Self::Awaited(_) | Self::Failed(_) | Self::Entry(_))
    }

    /// The call whose result or failure this is.
    pub fn outcome_of(self) -> Option<CallId<'n>> {
        match self {
            Self::Handler(id) | Self::Awaited(id) | Self::Failed(id) => Some(CallId::parse(id)),
            Self::Spawn(id) => Some(CallId { is_spawn: true, ..CallId::parse(id) }),
            _ => None,
        }
    }

    /// The call whose failed try this is, and the number of that try.
    pub fn try_of(self) -> Option<(CallId<'n>, u32)> {
        let Self::Retry(rest) = self else { return None };
        rest.split_once(':').and_then(|(tries, id)| Some((CallId::parse(id), tries.parse().ok()?)))
    }

    /// Whether the step marks a place in the handler: every run that passes that place reaches the step again.
    pub(crate) fn marks_a_place(self) -> bool {
        match self {
            Self::Sleep(_) | Self::Children(_) | Self::Begun(_) | Self::Inbox(_) => true,
            Self::Patch(_) => false,
            other => !other.is_note(),
        }
    }
}

impl fmt::Display for StepName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, rest) = self.parts();
        write!(f, "{prefix}{rest}")
    }
}

/// Tells one call of a step or a spawn from the job's others. As text, it is the name of the call's saved result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId<'n> {
    /// Whether it is a spawn. Spawns and steps may share a name.
    pub is_spawn: bool,
    /// The name that the handler has given it.
    pub name: &'n str,
    /// Its number among the job's calls of that name, from 1.
    pub number: u32,
}

impl<'n> CallId<'n> {
    /// Reads an id.
    pub fn parse(id: &'n str) -> Self {
        let (is_spawn, rest) = id.strip_prefix(SPAWN_PREFIX).map_or((false, id), |rest| (true, rest));
        let repeat = rest.strip_prefix(AGAIN_PREFIX).and_then(|rest| rest.split_once(':'));
        let (number, name) = repeat.and_then(|(number, name)| Some((number.parse().ok()?, name))).unwrap_or((1, rest));
        Self { is_spawn, name, number }
    }

    /// What people see: `pay` for the first call, and `pay#2` for the second.
    pub fn title(self) -> String {
        if self.number == 1 { self.name.into() } else { format!("{}#{}", self.name, self.number) }
    }
}

impl fmt::Display for CallId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, Self { name, number, .. }) = (if self.is_spawn { SPAWN_PREFIX } else { "" }, self);
        if *number == 1 { write!(f, "{prefix}{name}") } else { write!(f, "{prefix}{AGAIN_PREFIX}{number}:{name}") }
    }
}

/// A SQL provider numbers a job's steps of each kind, so that it can count them and find the last without a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i16)]
pub enum StepKind {
    /// Any other step that is not a note.
    Other = 1,
    /// [`StepName::Entry`].
    Entry,
    /// [`StepName::Spawn`].
    Spawn,
    /// [`StepName::Ended`].
    End,
    /// Any other note.
    OtherNote,
}

/// The number of a job's steps of each kind, in the order of [`StepKind`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepCounts(pub [usize; 5]);

impl StepCounts {
    /// Counts the steps with these names.
    pub fn of_names<'n>(names: impl IntoIterator<Item = &'n String>) -> Self {
        let mut counts = Self::default();
        names.into_iter().for_each(|name| counts.add(name));
        counts
    }

    /// Counts one more step.
    pub fn add(&mut self, name: &str) {
        self.0[StepName::parse(name).kind() as usize - 1] += 1;
    }

    /// The number of steps of one kind.
    pub fn of(self, kind: StepKind) -> usize {
        self.0[kind as usize - 1]
    }

    /// Refuses another step if the job has too many.
    pub fn check_room_for(self, name: &str) -> Result<()> {
        let notes = self.of(StepKind::End) + self.of(StepKind::OtherNote);
        if StepName::parse(name).is_note() {
            check_size("number of steps for waits", notes + 1, MAX_NOTES)
        } else {
            check_size("number of steps", self.0.iter().sum::<usize>() - notes + 1, MAX_PER_CALL)
        }
    }
}

/// Replaces a long name with its digest, so that it fits in the name of a note.
pub fn short(name: &str) -> String {
    if name.len() <= 64 { name.into() } else { sha256(name)[..32].into() }
}
