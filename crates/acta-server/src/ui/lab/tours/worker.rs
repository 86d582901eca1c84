//! The tour of one job's life on one worker.

use super::{NO_LANE, Step, Topic, Tour};

pub(super) const TOUR: Tour = Tour {
    topic: Topic::Worker,
    path: "/worker",
    tab: "One worker",
    title: "How one worker runs a job",
    summary: "Claim, run, renew the lease, settle. Follow a handler line by line, through a crash and a \
        durable wait.",
    workers: 1,
    groups: &[NO_LANE],
    steps: STEPS,
    rules_title: "Worker rules",
    rules: RULES,
};

const STEPS: &[Step] = &[
    Step {
        title: "Claim a job",
        moves: "add-U-50.add-U-50.claim-1",
        text: "The claim gives the worker U1, a 30-second lease and a fence. The fence counts the claims of \
            this job, and the worker shows it with every write.",
    },
    Step {
        title: "Run the handler",
        moves: "run-1",
        text: "The handler starts and reports it, which changes the job from claimed to running. No database \
            transaction stays open while it works.",
    },
    Step {
        title: "Heartbeats renew the lease",
        moves: "tick-10.tick-10.tick-10.tick-10",
        text: "Forty seconds pass, which is longer than the lease. The worker renews it every ten seconds, so a \
            slow job does not need a long lease.",
    },
    Step {
        title: "Crash at the worst moment",
        moves: "run-1.kill-1",
        text: "The handler calls the payment service, and the process dies before it can save the result. The \
            ledger has no record of the call.",
    },
    Step {
        title: "The effect happens twice",
        moves: "tick-30.revive-1.claim-1.run-1.run-1",
        text: "After the lease expires, the handler runs from the top and calls the service again. It passes \
            the job id as an idempotency key, so that the service can recognise the repeat.",
    },
    Step {
        title: "Save the step",
        moves: "run-1",
        text: "This time the result reaches the ledger. No later run of this job will repeat the charge.",
    },
    Step {
        title: "Wait without a worker",
        moves: "run-1.claim-1",
        text: "U1 needs a signal that has not arrived. Its handler returns and the job waits in the ledger, at \
            no cost in attempts. The worker is free to claim U2.",
    },
    Step {
        title: "A cancellation arrives by heartbeat",
        moves: "run-1.cancel-U2.tick-10.stop-1",
        text: "You cancel U2 while it runs. The reply to the next heartbeat carries the request, and the \
            handler stops.",
    },
    Step {
        title: "Resume from saved results",
        moves: "signal-U1.claim-1.run-1.run-1.run-1",
        text: "The signal makes U1 eligible. The handler starts from the top once more, but finds the charge \
            and the signal in the ledger. The count of calls stays at two.",
    },
    Step {
        title: "Settle",
        moves: "run-1",
        text: "The handler returns, and the worker reports the outcome with its fence. That one write finishes \
            the job and ends the lease.",
    },
];

const RULES: &[(&str, &str)] = &[
    (
        "Leases",
        "A worker renews a lease after a third of its length. Choose the length by how long you can wait \
        after a crash.",
    ),
    (
        "Steps",
        "A saved step is never repeated. A step that was interrupted before it was saved runs again, so \
        it still needs an idempotency key.",
    ),
    (
        "Outcomes",
        "A system error is retried with back-off while attempts remain. A business error is final, except \
        in a queue under queues/.",
    ),
];
