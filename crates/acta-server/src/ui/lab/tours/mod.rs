//! The pages of the lab: what is on each board, and the steps of its guided tour.

mod claiming;
mod limits;
mod outbox;
mod peers;
mod worker;
mod workflows;

pub(super) static TOURS: &[Tour] =
    &[claiming::TOUR, outbox::TOUR, worker::TOUR, limits::TOUR, workflows::TOUR, peers::TOUR];

pub(super) struct Tour {
    pub(super) topic: Topic,
    /// The page's path below `/ui/lab`.
    pub(super) path: &'static str,
    pub(super) tab: &'static str,
    pub(super) title: &'static str,
    pub(super) summary: &'static str,
    pub(super) workers: usize,
    pub(super) groups: &'static [Group],
    pub(super) steps: &'static [Step],
    pub(super) rules_title: &'static str,
    /// The rules, each with its heading.
    pub(super) rules: &'static [(&'static str, &'static str)],
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    Claiming,
    Outbox,
    Worker,
    Limits,
    Workflows,
    Peers,
}

pub(super) struct Step {
    pub(super) title: &'static str,
    pub(super) moves: &'static str,
    /// Describes the board after the moves.
    pub(super) text: &'static str,
}

/// Jobs that share a row of the board.
pub(super) struct Group {
    /// The prefix of the jobs' names, and the name of their lane and tenant.
    pub(super) letter: &'static str,
    pub(super) title: &'static str,
    /// The job definition.
    pub(super) job: &'static str,
    pub(super) lane: Lane,
}

/// Where a job's lane is set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    None,
    OnJob,
    OnDefinition,
}

impl Group {
    pub(super) fn explicit_lane(&self) -> Option<&'static str> {
        (self.lane == Lane::OnJob).then_some(self.letter)
    }

    /// Whether the group's jobs are children, which only a parent adds.
    pub(super) fn is_spawned(&self) -> bool {
        self.title == workflows::CHILDREN.title
    }

    pub(super) fn is_ordered(&self) -> bool {
        self.lane != Lane::None
    }
}

const LANE_A: Group = Group { letter: "A", title: "Lane A", job: "ship", lane: Lane::OnJob };
const LANE_B: Group = Group { letter: "B", title: "Lane B", job: "ship", lane: Lane::OnJob };
const NO_LANE: Group = Group { letter: "U", title: "No lane", job: "ship", lane: Lane::None };
