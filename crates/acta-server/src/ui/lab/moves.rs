//! What a reader can do, and how a URL encodes it: `add-A-90.claim-1.tick-10`.

use acta_core::interface::Action;
use acta_core::{Error, Json, Name, Result};

use super::flows::FlowMove;
use super::limits::MAX_SLOTS;
use super::tours::{Group, Topic, Tour};

/// The signal that every durable wait in the lab is for.
pub(super) const SIGNAL: &str = "packed";
const MAX_TICK_SECONDS: u8 = 60;

pub(super) enum Move {
    /// Enqueues a job in a group, with a priority.
    Enqueue(&'static Group, u8),
    /// Advances the clock by seconds.
    Tick(u8),
    /// Acts on the job with this name.
    Job(String, JobMove),
    /// An action by the worker with this index.
    Worker(usize, WorkerMove),
    Shop(ShopMove),
    Flow(FlowMove),
    /// Sets the concurrency per tenant.
    Slots(u32),
}

pub(super) enum JobMove {
    /// An operator action, with the verb that describes it.
    Operate(&'static str, Action),
    Delay,
}

#[derive(Clone, Copy)]
pub(super) enum WorkerMove {
    Claim,
    RunLine,
    Finish,
    Fail,
    Reject,
    Wait,
    Stop,
    Kill,
    Freeze,
    Revive,
}

#[derive(Clone, Copy)]
pub(super) enum ShopMove {
    Stage {
        group: &'static Group,
        misspelled: bool,
    },
    Commit,
    Rollback,
    Relay {
        crashes: bool,
    },
    /// The three steps of a delivery, one at a time.
    Claim,
    Send,
    Delete,
    Requeue,
}

impl Move {
    /// Parses moves separated by dots. Refuses a move whose worker or lane is not on the page of `tour`.
    pub(super) fn parse_all(tour: &Tour, text: &str) -> Result<Vec<Self>> {
        let unknown = |code| Error::invalid("moves", code, "is not a move on this page; remove it from the address");
        let codes = text.split('.').filter(|code| !code.is_empty());
        codes.map(|code| Self::parse(tour, code).ok_or_else(|| unknown(code))).collect()
    }

    fn parse(tour: &Tour, code: &str) -> Option<Self> {
        let group = |letter| tour.groups.iter().find(|group| group.letter == letter);
        let shop = |action| (tour.topic == Topic::Outbox).then_some(Self::Shop(action));
        let operate = |job: &str, verb, action| Some(Self::Job(job.into(), JobMove::Operate(verb, action)));
        let flow = |action| (tour.topic == Topic::Workflows).then_some(Self::Flow(action));
        let after =
            |letter, job: &str, always| flow(FlowMove::After { group: group(letter)?, job: job.into(), always });
        let worker = |number: &str| number.parse::<usize>().ok().filter(|number| (1..=tour.workers).contains(number));
        match code.splitn(4, '-').collect::<Vec<_>>()[..] {
            ["add", letter, priority] => Some(Self::Enqueue(group(letter)?, priority.parse().ok()?)),
            ["tick", seconds] => seconds.parse().ok().filter(|&seconds| seconds <= MAX_TICK_SECONDS).map(Self::Tick),
            ["pause", job] => operate(job, "pause", Action::Pause),
            ["resume", job] => operate(job, "resume", Action::Resume),
            ["cancel", job] => operate(job, "cancel", Action::Cancel { force: false }),
            ["signal", job] => {
                operate(job, "signal", Action::Signal { name: Name::trusted(SIGNAL), payload: Json::null() })
            }
            ["delay", job] => Some(Self::Job(job.into(), JobMove::Delay)),
            ["then", job] => after("U", job, false),
            ["always", job] => after("U", job, true),
            ["lane", job] => after("A", job, false),
            ["retry", job] => flow(FlowMove::Retry(job.into())),
            ["spawn", number] => flow(FlowMove::Spawn(worker(number)? - 1, group("C")?)),
            ["stage", letter] => shop(ShopMove::Stage { group: group(letter)?, misspelled: false }),
            ["misspell", letter] => shop(ShopMove::Stage { group: group(letter)?, misspelled: true }),
            ["commit"] => shop(ShopMove::Commit),
            ["rollback"] => shop(ShopMove::Rollback),
            ["relay"] => shop(ShopMove::Relay { crashes: false }),
            ["crash"] => shop(ShopMove::Relay { crashes: true }),
            ["take"] => shop(ShopMove::Claim),
            ["send"] => shop(ShopMove::Send),
            ["delete"] => shop(ShopMove::Delete),
            ["requeue"] => shop(ShopMove::Requeue),
            ["slots", slots] if tour.topic == Topic::Limits => {
                slots.parse().ok().filter(|slots| (1..=MAX_SLOTS).contains(slots)).map(Self::Slots)
            }
            [verb, number] => Some(Self::Worker(worker(number)? - 1, WorkerMove::parse(verb)?)),
            _ => None,
        }
    }
}

impl WorkerMove {
    fn parse(verb: &str) -> Option<Self> {
        Some(match verb {
            "claim" => Self::Claim,
            "run" => Self::RunLine,
            "finish" => Self::Finish,
            "fail" => Self::Fail,
            "reject" => Self::Reject,
            "wait" => Self::Wait,
            "stop" => Self::Stop,
            "kill" => Self::Kill,
            "freeze" => Self::Freeze,
            "revive" => Self::Revive,
            _ => return None,
        })
    }
}
