//! The tour of dependencies, children and retries.

use super::{Group, LANE_A, Lane, NO_LANE, Step, Topic, Tour};

pub(super) const CHILDREN: Group = Group { letter: "C", title: "Children", job: "ship", lane: Lane::None };

pub(super) const TOUR: Tour = Tour {
    topic: Topic::Workflows,
    path: "/workflows",
    tab: "Workflows",
    title: "Jobs that wait for other jobs",
    summary: "A job can run after others, or spawn children and wait for them. No worker is busy while it waits.",
    workers: 2,
    groups: &[NO_LANE, LANE_A, CHILDREN],
    steps: STEPS,
    rules_title: "What a workflow guarantees",
    rules: RULES,
};

const STEPS: &[Step] = &[
    Step {
        title: "A dependency",
        moves: "add-U-50.lane-U1.add-A-50",
        text: "A1 runs after U1. It takes its place in lane A at once, so A2 is behind it although A2 depends on nothing.",
    },
    Step {
        title: "A success ends the wait",
        moves: "claim-1.finish-1",
        text: "U1 succeeds, and A1 becomes ready. Its handler can read the output of U1.",
    },
    Step {
        title: "Two kinds of follower",
        moves: "then-A1.always-A1.claim-1",
        text: "Worker 1 takes A1. U2 needs A1 to succeed. U3 is marked always, as a clean-up would be: it only needs A1 to \
            finish.",
    },
    Step {
        title: "A failure is passed on",
        moves: "reject-1",
        text: "A1 fails for good, so U2 is cancelled with that cause. U3 becomes ready anyway, and the lane moves on to A2.",
    },
    Step {
        title: "Retry the workflow",
        moves: "claim-1.finish-1.claim-1.finish-1.retry-A1",
        text: "A2 and U3 succeed. One action restarts A1, and U2 waits for it again. The jobs that have succeeded do not run twice.",
    },
    Step {
        title: "Spawn children",
        moves: "claim-1.spawn-1",
        text: "A1 spawns C1 and C2, and waits for them. Their ids are saved with A1 in the same write, so a crash cannot add \
            them twice. Worker 1 is free.",
    },
    Step {
        title: "One child is not enough",
        moves: "claim-1.claim-2.finish-1",
        text: "C1 succeeds while C2 is still running. A1 does not run for each child, however many it has.",
    },
    Step {
        title: "The last child wakes the parent",
        moves: "reject-2",
        text: "C2 fails, which also counts as finished. A1 becomes ready once, and decides what one success and one failure mean.",
    },
    Step {
        title: "A cancel reaches the children",
        moves: "claim-1.spawn-1.cancel-A1",
        text: "A1 spawns two more children, and you cancel it. C3 and C4 are cancelled with their parent, and U2 with its \
            dependency.",
    },
];

const RULES: &[(&str, &str)] = &[
    ("No cycles", "A job can run only after jobs that exist already, or that come earlier in the same call."),
    (
        "Every end counts",
        "A child that expires, loses its last lease or is cancelled has finished too, so its parent is never left waiting.",
    ),
    (
        "No deadlock in lanes",
        "The lanes of awaited children are private to their parent. A restarted job returns to its position, ahead of the jobs \
        that wait for it.",
    ),
];
