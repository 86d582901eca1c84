// What each step of each tour must show: every change of state since the previous step, then text by selector.
// `row:A1` is a row of the outbox.

const eligible = "[aria-label='Eligible, best first']";
const ineligible = "[aria-label='Not eligible']";
const unscanned = "[aria-label='Never scanned']";

const claiming = [
  ["A1 ready, A2 blocked, A3 blocked, B1 ready, B2 blocked, U1 ready", { "[data-job=A2]": /P90 behind A1/ }],
  [
    "B1 claimed",
    {
      [eligible]: /^B1 P70 claimed A1 P50 lower priority U1 P30 lower priority$/,
      [unscanned]: /^A2 P90 behind A1 A3 P50 behind A1 B2 P20 behind B1$/,
    },
  ],
  ["A1 claimed", { "#worker-2": /A1 fence 1 lease 30 s/, [ineligible]: /^B1 P70 held by Worker 1$/ }],
  ["A1 succeeded, A2 ready", { "#latest": /same transaction makes A2 the head/ }],
  ["A2 claimed, B1 succeeded, B2 ready", { "#worker-1": /A2/ }],
  ["A2 scheduled, U1 claimed", { [ineligible]: /^A2 P90 retry in \d s$/, [unscanned]: /A3 P50 behind A2/ }],
  ["A2 claimed, U1 succeeded", { "#worker-2": /A2 fence 2/ }],
  ["", { "#worker-2": /dead/, "[data-job=A2]": /lease expired/ }],
  ["", { "#worker-1": /A2 fence 3/, "#latest": /A2 has an expired lease/ }],
  ["A2 failed, A3 ready"],
  ["A3 waiting, A4 blocked", { "#worker-1": /idle/ }],
  ["B2 paused, B3 blocked", { "#scan": /No job was eligible.*A3 P50 needs a signal B2 P20 paused/ }],
  ["B2 scheduled", { "#scan": /No job was eligible.*B2 P20 due in 20 s/ }],
  ["A3 claimed, B2 cancelled, B3 claimed"],
];

const outbox = [
  ["row:B1 uncommitted", { "#orders": /B1 uncommitted/, "#latest": /nothing to deliver/ }],
  ["row:B1 gone", { "#orders": /No rows/ }],
  ["row:A1 pending, row:A2 pending", { "#orders": /^A1 A2$/ }],
  ["row:A1 claimed", { "[data-row=A1]": /holds lane A/, "[data-row=A2]": /behind A1/, "#latest": /A2 cannot pass/ }],
  ["A1 ready", { "[data-row=A1]": /in the ledger/, "[data-row=A2]": /behind A1/ }],
  ["row:A1 gone"],
  ["A2 blocked, row:A2 gone"],
  ["A1 claimed", { "#latest": /Worker 2 finds nothing/ }],
  ["B2 ready, row:B2 pending", { "#latest": /crashes/ }],
  ["row:B2 gone", { "[data-job=B2]": /ready/, "#latest": /adds no job/ }],
  ["B3 blocked, row:A3 deferred, row:A4 parked", { "#latest": /refuses A3 \(try 1 of 5\)/ }],
  ["A4 blocked, row:A3 quarantined, row:A4 gone"],
  ["A1 succeeded, A2 ready, A3 blocked, row:A3 gone", { "[aria-label='Lane A']": /A2 ready.*A4 blocked.*A3 blocked/ }],
  ["M2 ready, M3 blocked, row:M1 deferred", { "[data-row=M1]": /no lane/ }],
];

const worker = [
  ["U1 claimed, U2 ready", { ".lab-code [aria-current]": /started/ }],
  ["U1 running"],
  ["", { "#clock": /0:40/, "#worker-1": /lease 30 s/ }],
  ["", { "#charges": /U1 1 not saved/, "#worker-1": /dead/ }],
  ["", { "#charges": /U1 2 not saved/, "#worker-1": /U1 fence 2/ }],
  ["", { "#charges": /U1 2 saved/ }],
  ["U1 waiting, U2 claimed"],
  ["U2 cancelled", { "#latest": /heartbeat that it should stop U2/ }],
  ["U1 running", { "#charges": /U1 2 saved/, ".lab-code [aria-current]": /Ok/ }],
  ["U1 succeeded"],
];

const limits = [
  ["A1 ready, A2 blocked, M1 ready, M2 ready, X1 ready, X2 ready, X3 ready, Y1 ready"],
  ["A1 claimed, X1 claimed", { "#limits": /Tenant X X1 free Tenant Y free free/ }],
  ["A1 succeeded, A2 succeeded, X2 claimed", { "[data-job=X3]": /no free slot/ }],
  ["Y1 claimed", { [ineligible]: /X3 P50 no free slot/ }],
  ["X1 scheduled, X3 claimed", { "#limits": /Tenant X X2 X3 Tenant Y Y1 free/ }],
  ["M1 succeeded, Y1 succeeded", { [ineligible]: /M2 P50 throttled for 10 s/, "#limits": /next start in 10 s/ }],
  ["M2 claimed, X1 ready", { [ineligible]: /X1 P50 no free slot/ }],
  ["M2 succeeded, X1 claimed", { "#limits [aria-pressed=true]": /3/ }],
  ["X2 ready, X4 claimed", { "#limits": /Tenant X X1 X3 X4 Tenant/ }],
];

const workflows = [
  ["A1 waiting, A2 blocked, U1 ready", { "[data-job=A1]": /after U1/, "[data-job=A2]": /behind A1/ }],
  ["A1 ready, U1 succeeded", { "#latest": /wait of A1 is over/ }],
  ["A1 claimed, U2 waiting, U3 waiting", { "#worker-1": /A1/, "#latest": /U3 .* after A1, whatever its outcome/ }],
  ["A1 failed, A2 ready, U2 cancelled, U3 ready", { "#latest": /U2 is cancelled: its dependency A1 failed/ }],
  ["A1 ready, A2 succeeded, U2 waiting, U3 succeeded", { "#latest": /Jobs restarted: 2/, "[data-job=U2]": /after A1/ }],
  ["A1 waiting, C1 ready, C2 ready", { "[data-job=A1]": /awaits C1, C2/, "#worker-1": /idle/ }],
  ["C1 succeeded, C2 claimed", { "[data-job=A1]": /awaits C2/, "#worker-2": /C2/ }],
  ["A1 ready, C2 failed", { "#latest": /wait of A1 is over/ }],
  [
    "A1 cancelled, C3 cancelled, C4 cancelled, U2 cancelled",
    { "#latest": /U2 is cancelled: its dependency A1 was cancelled.*C4 is cancelled: its parent A1 was cancelled/ },
  ],
];

const peers = [
  ["A1 claimed, A2 blocked, B1 claimed, B2 blocked, U1 ready", { [eligible]: /U1 P50 enqueued later/ }],
  ["U1 claimed"],
  ["U1 succeeded", { "#worker-1": /frozen A1 fence 1 lease 20 s/, "#worker-3": /idle/ }],
  ["", { "#worker-1": /A1 fence 1 no lease/, "#worker-3": /A1 fence 2/ }],
  ["", { "#latest": /Refused: lease lost/, "[data-job=A1]": /held by Worker 3/ }],
  ["A1 succeeded, A2 claimed", { "#worker-1": /A2/ }],
  ["", { "[data-job=A2]": /lease expired/, "[data-job=B1]": /lease expired/ }],
  ["A2 succeeded, B1 succeeded, B2 claimed"],
];

export const tours = {
  "/ui/lab": claiming,
  "/ui/lab/outbox": outbox,
  "/ui/lab/worker": worker,
  "/ui/lab/limits": limits,
  "/ui/lab/workflows": workflows,
  "/ui/lab/peers": peers,
};
