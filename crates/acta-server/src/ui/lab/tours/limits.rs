//! The tour that compares lanes, concurrency limits and rate limits.

use super::{Group, LANE_A, Lane, Step, Topic, Tour};
use crate::ui::lab::limits::{EXPORT, MAIL};

pub(super) const TOUR: Tour = Tour {
    topic: Topic::Limits,
    path: "/limits",
    tab: "Limits",
    title: "Order, concurrency and rate",
    summary: "A lane decides which job is next. A concurrency limit caps how many run at once. A rate caps how \
        often they start.",
    workers: 3,
    groups: &[
        LANE_A,
        Group { letter: "X", title: "Tenant X", job: EXPORT, lane: Lane::None },
        Group { letter: "Y", title: "Tenant Y", job: EXPORT, lane: Lane::None },
        Group { letter: "M", title: "Mail", job: MAIL, lane: Lane::None },
    ],
    steps: STEPS,
    rules_title: "Which one to use",
    rules: RULES,
};

const STEPS: &[Step] = &[
    Step {
        title: "Three kinds of constraint",
        moves: "add-A-50.add-A-50.add-X-50.add-X-50.add-X-50.add-Y-50.add-M-50.add-M-50",
        text: "Lane A must run in order. Tenants X and Y may each run two jobs at once. Mail may start once \
            every ten seconds. The ledger enforces all three, across all workers.",
    },
    Step {
        title: "Order: one at a time",
        moves: "claim-1.claim-2",
        text: "Worker 1 takes A1. A2 is the next oldest job, but it has to wait for A1 to finish, so Worker 2 \
            takes X1.",
    },
    Step {
        title: "Concurrency: two at a time",
        moves: "finish-1.claim-1.finish-1.claim-1",
        text: "Worker 1 completes lane A and takes X2 while X1 is still running. Both slots of tenant X are now \
            in use, so X3 has to wait.",
    },
    Step {
        title: "A full tenant holds up nobody else",
        moves: "claim-3",
        text: "X3 is older than Y1, but the scan passes over it. Every tenant has its own slots, so one backlog \
            cannot occupy all the workers.",
    },
    Step {
        title: "A retry gives up its slot",
        moves: "fail-2.claim-2",
        text: "X1 fails and backs off, which frees its slot, and X3 overtakes it. A lane would have made X3 \
            wait. A limit promises no order.",
    },
    Step {
        title: "Rate: starts are spaced out",
        moves: "finish-3.claim-3.finish-3.claim-3",
        text: "Worker 3 runs M1 and asks for more. No mail is running, yet M2 has to wait: a rate counts \
            starts, however quickly the jobs finish.",
    },
    Step {
        title: "A rate delays and never drops",
        moves: "tick-10.claim-3",
        text: "Ten seconds later, M2 may start. The retry of X1 is due as well, but it needs a free slot like \
            any other job.",
    },
    Step {
        title: "Change a limit at any time",
        moves: "finish-3.slots-3.claim-3",
        text: "You allow three jobs per tenant. The change applies to jobs that are already queued, so the next \
            claim gets X1.",
    },
    Step {
        title: "A crash leaks no slot",
        moves: "add-X-90.kill-1.tick-30.revive-1.claim-1",
        text: "Worker 1 dies holding X2. A slot is simply a claimed job, so recovering X2 frees it. The urgent \
            X4 takes that slot, and X2 waits for the next one.",
    },
];

const RULES: &[(&str, &str)] = &[
    (
        "A lane, for order",
        "Use it when a job depends on the one before, such as the postings to one account. A head that \
        has to wait holds up its lane.",
    ),
    (
        "Concurrency, for capacity",
        "Use it to protect a resource or to share workers among tenants. A value in the payload selects \
        the tenant. Only claimed and running jobs hold slots.",
    ),
    (
        "A rate, for quotas",
        "Use it for a service that allows so many calls per period. Every claim counts, including \
        retries. A burst allows several starts together after a quiet spell.",
    ),
];
