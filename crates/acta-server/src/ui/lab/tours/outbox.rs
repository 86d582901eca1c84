//! The tour from an application's transaction to the ledger.

use super::{Group, LANE_A, LANE_B, Lane, Step, Topic, Tour};

pub(super) const TOUR: Tour = Tour {
    topic: Topic::Outbox,
    path: "/outbox",
    tab: "Outbox",
    title: "From your transaction to the ledger",
    summary: "A shop saves each order together with a job request. A relay moves the requests to the ledger, \
        in order.",
    workers: 2,
    groups: &[LANE_A, LANE_B, Group { letter: "M", title: "Lane M", job: "mail", lane: Lane::OnDefinition }],
    steps: STEPS,
    rules_title: "Outbox ordering",
    rules: RULES,
};

const STEPS: &[Step] = &[
    Step {
        title: "One transaction, two tables",
        moves: "stage-B.relay",
        text: "The shop inserts order B1 and a row in acta_outbox that requests its job. The transaction is \
            still open, so the relay sees nothing.",
    },
    Step {
        title: "A rollback leaves nothing",
        moves: "rollback.relay",
        text: "The order and its request disappear together. No job will ever run for an order that was not \
            saved.",
    },
    Step {
        title: "A commit saves both",
        moves: "stage-A.stage-A.commit",
        text: "Orders A1 and A2 are committed with their requests. The requests are now as durable as the \
            orders, but the ledger has no jobs yet and no handler has run.",
    },
    Step {
        title: "The relay claims a row",
        moves: "take.take",
        text: "The relay takes the oldest row, A1. The row stays in the table and holds its lane, so A2 cannot \
            pass it. This relay takes one row at a time; a real one takes a batch, in the same order.",
    },
    Step {
        title: "It commits the job",
        moves: "send",
        text: "The ledger saves the job A1 under the row's delivery key. For a moment, A1 is in both databases, \
            and its row still holds the lane.",
    },
    Step {
        title: "Only then it deletes the row",
        moves: "delete",
        text: "The job is safe in the ledger, so the row can go. That frees the lane in the outbox.",
    },
    Step {
        title: "The next row follows",
        moves: "relay",
        text: "A2 takes the same three steps. The relay does not wait for a handler: A2 is delivered before A1 \
            has started.",
    },
    Step {
        title: "The ledger takes over",
        moves: "claim-1.claim-2",
        text: "From here the lane in the ledger decides what runs. Worker 1 gets A1. Worker 2 gets nothing, \
            because A2 is blocked.",
    },
    Step {
        title: "The relay crashes halfway",
        moves: "stage-B.commit.crash",
        text: "The relay commits B2 to the ledger and stops before it deletes the row. B2 is now in both \
            databases.",
    },
    Step {
        title: "A repeated delivery adds nothing",
        moves: "relay",
        text: "The next relay sends the row again, under the same deduplication key. The ledger recognises it \
            and the row is deleted. There is still one B2.",
    },
    Step {
        title: "A retry holds its lane",
        moves: "misspell-A.stage-A.stage-B.commit.relay",
        text: "A3 spells its job name in the wrong case, so the ledger refuses it and the relay will try again \
            later. A4 names the same lane and is parked behind it. B3 goes through.",
    },
    Step {
        title: "Quarantine releases the lane",
        moves: "tick-10.relay.tick-10.relay.tick-10.relay.tick-10.relay",
        text: "After the fifth refusal, A3 is quarantined for an operator to inspect. That frees its lane in \
            the outbox, and A4 is delivered.",
    },
    Step {
        title: "A requeued row joins the end",
        moves: "finish-1.requeue.relay",
        text: "You correct the name and requeue A3. It has lost its position, so it enters the ledger behind \
            A4.",
    },
    Step {
        title: "A lane on the definition starts later",
        moves: "misspell-M.stage-M.stage-M.commit.relay",
        text: "These rows name no lane, so M2 and M3 overtake the refused M1. The definition of the mail job \
            puts them in lane M only when they reach the ledger. For order in the outbox too, put the lane \
            on the row.",
    },
];

const RULES: &[(&str, &str)] = &[
    (
        "Saved together",
        "acta_outbox lives in the database of your application. A job request commits or rolls back with \
        the data that it is about.",
    ),
    (
        "Commit, then delete",
        "A row is deleted only after the ledger has its job. Every delivery of that row carries the same \
        key, so a crash neither loses nor duplicates it.",
    ),
    (
        "Lanes in the outbox",
        "A row that names a lane cannot pass an older, undelivered row of the same queue and lane. It \
        waits through retries, until that row is delivered or quarantined.",
    ),
    (
        "Delivery is not execution",
        "The relay never waits for handlers. After delivery, the lane in the ledger orders the work.",
    ),
    (
        "Concurrent producers",
        "Rows staged one after another keep their order. Rows from transactions that overlap in time may \
        arrive in either order.",
    ),
    (
        "Lanes on definitions",
        "The relay orders by the lane column alone. A lane that comes from the job definition applies \
        from arrival in the ledger.",
    ),
];
