//! The tour of lanes, priority and the claim scan.

use super::{LANE_A, LANE_B, NO_LANE, Step, Topic, Tour};

pub(super) const TOUR: Tour = Tour {
    topic: Topic::Claiming,
    path: "",
    tab: "Claiming",
    title: "Which job runs next?",
    summary: "Each lane runs in order, lanes run side by side, and priority ranks whatever is eligible.",
    workers: 2,
    groups: &[LANE_A, LANE_B, NO_LANE],
    steps: STEPS,
    rules_title: "Lane rules",
    rules: RULES,
};

const STEPS: &[Step] = &[
    Step {
        title: "Enqueue six jobs",
        moves: "add-A-50.add-A-90.add-A-50.add-B-70.add-B-20.add-U-30",
        text: "The first job in a lane is its head, and the rest are blocked. A2 has the highest priority on \
            the board (P90), but it arrived after A1. Which job will the first claim take?",
    },
    Step {
        title: "Priority ranks the eligible jobs",
        moves: "claim-1",
        text: "The scan compares the two heads and U1, which has no lane. B1 wins with priority 70. A2 has 90, \
            but the scan never reads a blocked job.",
    },
    Step {
        title: "Lanes run in parallel",
        moves: "claim-2",
        text: "B1 is taken, so Worker 2 gets A1, and both lanes have a job in progress. Each claim comes with a \
            30-second lease and a fence, which counts the claims of that job.",
    },
    Step {
        title: "Success promotes the next job",
        moves: "finish-2",
        text: "One transaction marks A1 as succeeded and makes A2 the head. A crash cannot leave the lane in \
            between. From here on, the priority of A2 counts.",
    },
    Step {
        title: "Any worker can continue a lane",
        moves: "finish-1.claim-1",
        text: "Worker 2 ran A1, yet Worker 1 gets A2. The order is stored in the ledger, so no worker has to \
            own the lane.",
    },
    Step {
        title: "A retry keeps its place",
        moves: "fail-1.claim-1",
        text: "A2 fails and backs off. It is still the head, so A3 stays blocked. Only lane A waits: Worker 1 \
            moves on to U1.",
    },
    Step {
        title: "The retry comes due",
        moves: "finish-1.tick-10.claim-2",
        text: "Ten seconds later, the scan finds that the back-off is over and hands A2 to Worker 2 for its \
            second attempt.",
    },
    Step {
        title: "A worker dies",
        moves: "kill-2.tick-30",
        text: "Worker 2 is killed in the middle of A2. Without heartbeats, its lease runs out. A3 still cannot \
            pass.",
    },
    Step {
        title: "The next claim recovers the job",
        moves: "claim-1.revive-2",
        text: "The scan notices the expired lease and gives A2 to Worker 1. Worker 2 may have done part of the \
            work already, so a handler must be safe to run twice.",
    },
    Step {
        title: "A final failure releases the lane",
        moves: "reject-1",
        text: "The handler rejects A2 with a business error, which is not retried. A3 becomes the head, just as \
            it would if A2 had used up its attempts.",
    },
    Step {
        title: "A durable wait keeps its place",
        moves: "add-A-90.claim-1.wait-1",
        text: "A3 waits for a signal. It gives up its worker and its lease but remains the head, so the newly \
            enqueued A4 is blocked.",
    },
    Step {
        title: "So does a pause",
        moves: "add-B-90.pause-B2.claim-2",
        text: "You pause B2, with B3 behind it. Two workers are idle and two urgent jobs are queued, yet the \
            scan comes back empty because neither head is eligible.",
    },
    Step {
        title: "So does a delay",
        moves: "resume-B2.delay-B2.claim-2",
        text: "You resume B2 but postpone it by 20 seconds. B3 has to wait that long too.",
    },
    Step {
        title: "Cancelling releases the lane",
        moves: "cancel-B2.signal-A3.claim-1.claim-2",
        text: "Cancelling B2 promotes B3, and the signal wakes A3. Both lanes move again. Carry on with the \
            buttons on the board, or see how jobs get here through the outbox.",
    },
];

const RULES: &[(&str, &str)] = &[
    (
        "One head per lane",
        "A lane is a first-in, first-out group of jobs within a queue. A claim considers eligible heads \
        and jobs without a lane. Everything behind a head is blocked.",
    ),
    (
        "Priority stops at the lane",
        "The highest priority among the eligible jobs wins, and the older job wins a tie. Priority never \
        reorders a lane.",
    ),
    (
        "What releases a lane",
        "When the head succeeds, fails for good or is cancelled, that transaction also promotes its \
        successor.",
    ),
    (
        "What holds a lane",
        "A head that is backing off, delayed, paused or waiting for a signal stays the head. Other lanes \
        are unaffected.",
    ),
    (
        "Workers are interchangeable",
        "Lanes live in the ledger. Consecutive jobs of one lane can run on different workers.",
    ),
    (
        "At least once",
        "A job runs again if its worker dies before settling it. Make its effects on other systems \
        idempotent.",
    ),
];
