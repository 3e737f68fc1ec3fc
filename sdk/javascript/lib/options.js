"use strict";

const { inspect } = require("node:util");
const { invalidRequest } = require("./errors.js");

const DEFAULT_TTL_MS = 15_000;
const MIN_TTL_MS = 1000;
const MIN_GRACE_MS = 50;
const MAX_NAME_BYTES = 255;
const MAX_NAMES = 16;
const MAX_METADATA_KEYS = 64;
const MAX_METADATA_BYTES = 4096;
const MAX_LINE_BYTES = 16_384;
const LINE_OVERHEAD_BYTES = 300; // the lease ID, the numbers and the durations of an acquire, with their keys
const UNIT_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };
const UNPAIRED_SURROGATE = /\p{Surrogate}/u; // UTF-8 cannot encode it, and Node would silently replace it
// Control characters, bidirectional controls, line separators, and the marks of a failed decoding.
const FORBIDDEN_IN_NAME = /[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ufffd-\uffff]/;

// Each parser takes the name and the value of an option, and returns the value in the form that the client uses.

function duration(name, value) {
  const match = typeof value === "string" && /^(\d*\.?\d+(?:e[+-]?\d+)?)(ms|s|m|h)$/.exec(value);
  if (match) return Math.round(match[1] * UNIT_MS[match[2]]);
  const example = Number.isFinite(value) && value >= 0 ? `"${value}ms" or "${value}s"` : '"500ms", "30s", "5m" or "1h"';
  throw invalidRequest(`${name} must be a duration with a unit, such as ${example}, not ${inspect(value)}`, name);
}

function positiveDuration(name, value) {
  const ms = duration(name, value);
  if (ms === 0) throw invalidRequest(`${name} must be at least 1ms; omit it for no limit`, name);
  return ms;
}

const durationOrOff = (name, value) => (value === "off" ? value : duration(name, value));

const expect = (description, accepts) => (name, value) => {
  if (!accepts(value)) throw invalidRequest(`${name} must be ${description}, not ${inspect(value)}`, name);
  return value;
};

const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
const isWellFormed = (value) => typeof value === "string" && !UNPAIRED_SURROGATE.test(value);

const string = expect("a well-formed string", isWellFormed);
const nonEmptyString = expect("a non-empty, well-formed string", (value) => isWellFormed(value) && value !== "");
const boolean = expect("a boolean", (value) => typeof value === "boolean");
const count = expect("a positive integer", (value) => Number.isSafeInteger(value) && value > 0);
const exitCode = expect("an integer from 0 to 255", (value) => Number.isInteger(value) && value >= 0 && value < 256);
const priority = expect("an integer from 0 to 1000", (value) => Number.isInteger(value) && value >= 0 && value <= 1000);
const signal = expect("an AbortSignal", (value) => typeof value?.throwIfAborted === "function");
const logger = expect("an object with a warn method", (value) => typeof value?.warn === "function");
const stringMap = expect("a plain object of well-formed strings",
  (value) => isObject(value) && !(Symbol.iterator in value) && Object.entries(value).flat().every(isWellFormed));
const resourceName = expect('1 to 255 bytes of UTF-8 without control characters, other than "." and ".."',
  (value) => isWellFormed(value) && !["", ".", ".."].includes(value) && !FORBIDDEN_IN_NAME.test(value) &&
    Buffer.byteLength(value) <= MAX_NAME_BYTES);

/** Checks the size of an option in bytes, or that of the whole request if name is undefined. */
function checkSize(name, size, limit) {
  const subject = name ?? "the encoded request";
  if (size > limit) throw invalidRequest(`${subject} must be at most ${limit} bytes, not ${size}`, name);
}

const limited = (parse, limit) => (name, value) => {
  checkSize(name, Buffer.byteLength(parse(name, value)), limit);
  return value;
};

const owner = limited(string, 256);
const candidateValue = limited(string, 1024);

function metadata(name, value) {
  const entries = Object.entries(stringMap(name, value));
  if (entries.length > MAX_METADATA_KEYS) {
    throw invalidRequest(`${name} must have at most ${MAX_METADATA_KEYS} keys, not ${entries.length}`, name);
  }
  checkSize(name, Buffer.byteLength(entries.flat().join("")), MAX_METADATA_BYTES);
  return Object.fromEntries(entries); // the caller may change the original while the request waits
}

/** Rejects an acquire that would not fit in a line of a pipeline. The sidecar's response to it would have no ID. */
function checkAcquireSize(names, { metadata, owner, value, round, job }) {
  if (!metadata) return; // the other fields fit even if every character is escaped
  const size = Buffer.byteLength(JSON.stringify({ names, metadata, owner, value, round, job }));
  checkSize(undefined, size + LINE_OVERHEAD_BYTES, MAX_LINE_BYTES);
}

function callback(description, value) {
  if (typeof value !== "function") throw invalidRequest(`${description} must be a function, not ${inspect(value)}`);
  return value;
}

function secret(name, value) {
  if (!isWellFormed(value)) throw invalidRequest(`${name} must be a string`, name); // the value must not be logged
  return value;
}

function resourceNames(name, value) {
  expect("a non-empty array", (names) => Array.isArray(names) && names.length > 0)(name, value);
  if (value.length > MAX_NAMES) throw invalidRequest(`${name} must list at most ${MAX_NAMES} locks`, name);
  return value.map((element) => resourceName("name", element));
}

const lease = {
  ttl: duration,
  grace: duration,
  maxSilence: durationOrOff,
  maxHold: positiveDuration,
  owner,
  metadata,
  signal,
};
const round = {
  round: limited(nonEmptyString, 128),
  maxAttempts: count,
  nextRunIn: duration,
  job: limited(nonEmptyString, 64),
};
const single = { limit: count, shared: boolean, ...round };

/** The options that each method accepts. */
const schemas = {
  client: {
    server: nonEmptyString,
    apiKey: secret,
    apiKeyFile: nonEmptyString,
    caFile: nonEmptyString,
    clientCertFile: nonEmptyString,
    clientKeyFile: nonEmptyString,
    owner,
    retryTimeout: duration,
    closeTimeout: duration,
    logger,
  },
  lock: { ...lease, ...single, wait: duration },
  tryLock: { ...lease, ...single },
  lockAll: { ...lease, wait: duration },
  tryLockAll: lease,
  campaign: { ...lease, priority, wait: duration },
  lead: { ...lease, priority, value: candidateValue },
  read: { signal },
  observe: { signal },
  release: { exitCode },
};

/** Validates options against a schema. An option that is undefined counts as absent. Durations become milliseconds. */
function parseOptions(schema, options = {}) {
  if (!isObject(options)) throw invalidRequest(`options must be an object, not ${inspect(options)}`);
  const parsed = {};
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(schema, name)) {
      throw invalidRequest(`unknown option ${name}; the options are ${Object.keys(schema).join(", ")}`, name);
    }
    if (value !== undefined) parsed[name] = schema[name](name, value);
  }
  return parsed;
}

/** Returns the TTL and the grace period, in milliseconds, that parsed options ask for. */
function leaseTiming({ ttl = DEFAULT_TTL_MS, grace = Math.max(MIN_GRACE_MS, ttl / 20), maxSilence }) {
  if (ttl < MIN_TTL_MS) throw invalidRequest(`ttl must be at least 1s, not ${ttl}ms`, "ttl");
  if (grace > ttl / 2) throw invalidRequest(`grace must be at most half of the TTL, which is ${ttl}ms`, "grace");
  if (maxSilence !== "off" && maxSilence < ttl) {
    throw invalidRequest(`maxSilence must be "off" or at least the TTL, which is ${ttl}ms`, "maxSilence");
  }
  return { ttl, grace };
}

module.exports = {
  callback,
  candidateValue,
  checkAcquireSize,
  checkSize,
  isWellFormed,
  leaseTiming,
  parseOptions,
  resourceName,
  resourceNames,
  schemas,
};
