//! The tour of workers that share nothing but the ledger.

use super::{LANE_A, LANE_B, NO_LANE, Step, Topic, Tour};

pub(super) const TOUR: Tour = Tour {
    topic: Topic::Peers,
    path: "/peers",
    tab: "Many workers",
    title: "Many workers, no coordinator",
    summary: "Workers never talk to each other. Atomic claims, leases and fences in the ledger are all they \
        need.",
    workers: 3,
    groups: &[LANE_A, LANE_B, NO_LANE],
    steps: STEPS,
    rules_title: "Peer rules",
    rules: RULES,
};

const STEPS: &[Step] = &[
    Step {
        title: "Everyone asks the ledger",
        moves: "add-A-50.add-A-50.add-B-50.add-B-50.add-U-50.claim-1.claim-2",
        text: "Two workers send the same request and get different jobs, because choosing a job and leasing it \
            are one atomic operation. Nobody assigns the work.",
    },
    Step {
        title: "Joining is just claiming",
        moves: "claim-3",
        text: "Worker 3 sends its first claim and gets U1. There is no election and no rebalancing, and the \
            other two do not notice.",
    },
    Step {
        title: "One worker stalls",
        moves: "freeze-1.tick-10.finish-3.claim-3",
        text: "Worker 1 freezes, as it would in a network partition. Its lease on A1 is still valid, so Worker \
            3 leaves the job alone.",
    },
    Step {
        title: "A peer takes over",
        moves: "tick-20.claim-3",
        text: "The lease expires, and an ordinary claim recovers A1 with fence 2. Two workers now believe that \
            they hold A1.",
    },
    Step {
        title: "The fence rejects the late result",
        moves: "revive-1.finish-1",
        text: "Worker 1 comes back and reports success with fence 1. The ledger refuses it: A1 stays with \
            Worker 3, and A2 stays blocked.",
    },
    Step {
        title: "The current holder settles",
        moves: "finish-3.claim-1",
        text: "Worker 3 reports with fence 2, which is accepted. Worker 1 needs no repair and claims A2 like \
            any other peer.",
    },
    Step {
        title: "Lose every worker",
        moves: "kill-1.kill-2.kill-3.tick-30",
        text: "All three processes die. The jobs, their order and their expired leases are all still in the \
            ledger.",
    },
    Step {
        title: "One survivor is enough",
        moves: "revive-3.claim-3.finish-3.claim-3.finish-3.claim-3",
        text: "A single restarted worker recovers both abandoned jobs and carries on in lane order.",
    },
];

const RULES: &[(&str, &str)] = &[
    (
        "No leader",
        "Every claim first recovers expired leases and due jobs. There is no separate process whose \
        failure would stop recovery.",
    ),
    (
        "One valid claim",
        "Each claim raises the fence of its job. The ledger refuses heartbeats, steps and results that \
        carry an older one.",
    ),
    (
        "Fences outside the ledger",
        "A stalled worker can still reach other systems. Pass them the fence or an idempotency key, so \
        that they can refuse it too.",
    ),
];
