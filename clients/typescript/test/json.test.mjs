import assert from "node:assert/strict";
import { runInNewContext } from "node:vm";
import { clip, decode, encode } from "../dist/model/json.js";
import { milliseconds, moment } from "../dist/model/time.js";
import { test } from "./support.mjs";

test("only integers outside the safe range become bigints", () => {
  assert.deepEqual(decode("[9007199254740991, 9007199254740992,-9007199254740993,\n123456789012345678901234567890]"), [
    9007199254740991,
    9007199254740992n,
    -9007199254740993n,
    123456789012345678901234567890n,
  ]);
  assert.equal(decode("9007199254740993"), 9007199254740993n);
  assert.deepEqual(decode("[0.12345678901234567890, 12345678901234567890.5, 10000000000000000e2]"), [
    Number("0.12345678901234567890"),
    Number("12345678901234567890.5"),
    1e18,
  ]);
});

test("digits inside strings and keys stay text", () => {
  const value = { " 12345678901234567890": 'a\\":12345678901234567890,"\\', large: 12345678901234567890n };
  assert.deepEqual(decode(encode("value", value)), value);
});

test("a large number comes back as the same number", () => {
  for (const value of [2 ** 60, -(2 ** 53), 1e21, Number.MAX_VALUE])
    assert.equal(decode(encode("value", value)), value);
});

test("__proto__ keys stay data on both paths", () => {
  for (const text of [
    '{"__proto__":{"admin":1}}',
    '{"__proto__":{"admin":12345678901234567890}}',
    '{"__proto__":12345678901234567890}',
  ]) {
    const value = decode(text);
    assert.equal(Object.getPrototypeOf(value), Object.prototype);
    assert.equal(encode("value", value), text);
  }
});

test("values that JSON would silently lose are refused, with their path", () => {
  const circular = {};
  circular.self = circular;
  const hidden = new (class {
    #secret = 1;
    get secret() {
      return this.#secret;
    }
  })();
  const collections = [new Map([[1, 2]]), new Set([1]), new Uint8Array(1), new URLSearchParams("a=b")];
  const others = [
    NaN,
    -Infinity,
    new Error("x"),
    /x/,
    Promise.resolve(),
    new Date(NaN),
    () => 1,
    Symbol(),
    hidden,
    circular,
  ];
  for (const value of [...collections, ...others]) {
    assert.throws(() => encode("payload", { lines: [value] }), {
      name: "ValidationError",
      message: /^payload\.lines\[0\]/,
    });
  }
});

test("other values are written as JSON.stringify writes them", () => {
  const point = new (class {
    x = 1;
  })();
  const value = {
    at: new Date(0),
    gone: undefined,
    list: [undefined, "\ud800"],
    point,
    bare: Object.create(null),
    other: runInNewContext("({})"),
  };
  assert.equal(encode("value", value), JSON.stringify(value));
});

test("the ledger's size and depth limits are exact", () => {
  const nested = (depth) => JSON.parse("[".repeat(depth) + "]".repeat(depth));
  encode("value", nested(128));
  assert.throws(() => encode("value", nested(129)), /128 deep/);
  encode("value", "é".repeat(2 ** 19 - 1));
  assert.throws(() => encode("value", "é".repeat(2 ** 19)), /1048578 bytes/);
});

test("text is cut between characters", () => {
  assert.equal(clip("a😀😀", 8), "a😀");
  assert.equal(clip("\ud800", 8), "\ufffd");
});

test("durations and times", () => {
  assert.deepEqual(
    ["5m", "5ms", "1h30m", "1d 1s", 0.2].map((value) => milliseconds("lease", value)),
    [300_000, 5, 5_400_000, 86_401_000, 1],
  );
  for (const value of ["", "5", "1.5s", "5 minutes", "1s1h", -1, NaN, Infinity, null]) {
    assert.throws(() => milliseconds("lease", value), { name: "ValidationError" });
  }
  assert.deepEqual(moment("runAt", "2030-01-01T01:00:00+01:00"), new Date("2030-01-01T00:00:00Z"));
  for (const value of [Date.now(), "2030-01-01T00:00:00", "2030-02-30T00:00:00Z", new Date(NaN), new Date(-1), null]) {
    assert.throws(() => moment("runAt", value), { name: "ValidationError" });
  }
});
