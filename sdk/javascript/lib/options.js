"use strict";

const { inspect } = require("node:util");
const { invalidRequest } = require("./errors.js");

const DEFAULT_TTL_MS = 15_000;
const MIN_TTL_MS = 1000;
const MIN_GRACE_MS = 50;
const UNIT_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

// Each parser takes the name and the value of an option, and returns the value in the form that the client uses.

function duration(name, value) {
  const match = typeof value === "string" && /^(\d*\.?\d+(?:e[+-]?\d+)?)(ms|s|m|h)$/.exec(value);
  if (match) return Math.round(match[1] * UNIT_MS[match[2]]);
  const example = Number.isFinite(value) && value >= 0 ? `"${value}ms" or "${value}s"` : '"500ms", "30s", "5m" or "1h"';
  throw invalidRequest(`${name} must be a duration with a unit, such as ${example}, not ${inspect(value)}`);
}

const expect = (description, accepts) => (name, value) => {
  if (!accepts(value)) throw invalidRequest(`${name} must be ${description}, not ${inspect(value)}`);
  return value;
};

const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
const isString = (value) => typeof value === "string";

const string = expect("a string", isString);
const nonEmptyString = expect("a non-empty string", (value) => isString(value) && value !== "");
const boolean = expect("a boolean", (value) => typeof value === "boolean");
const callback = expect("a function", (value) => typeof value === "function");
const count = expect("a positive integer", (value) => Number.isSafeInteger(value) && value > 0);
const exitCode = expect("an integer from 0 to 255", (value) => Number.isInteger(value) && value >= 0 && value < 256);
const signal = expect("an AbortSignal", (value) => typeof value?.throwIfAborted === "function");
const logger = expect("an object with a warn method", (value) => typeof value?.warn === "function");
const metadata = expect("a plain object of strings",
  (value) => isObject(value) && !(Symbol.iterator in value) && Object.values(value).every(isString));
const resourceName = expect("1 to 128 characters from A-Z a-z 0-9 . _ : - that start with a letter or a digit",
  (value) => isString(value) && /^[A-Za-z0-9][\w.:-]{0,127}$/.test(value));

function secret(name, value) {
  if (!isString(value)) throw invalidRequest(`${name} must be a string`); // the value must not appear in a log
  return value;
}

function resourceNames(name, value) {
  expect("a non-empty array", (names) => Array.isArray(names) && names.length > 0)(name, value);
  return value.map((element) => resourceName("name", element));
}

const lease = { ttl: duration, grace: duration, owner: string, metadata, signal };
const single = { limit: count, shared: boolean, round: nonEmptyString, maxAttempts: count, nextRunIn: duration };

/** The options that each method accepts. */
const schemas = {
  client: {
    server: nonEmptyString,
    apiKey: secret,
    apiKeyFile: nonEmptyString,
    caFile: nonEmptyString,
    owner: string,
    retryTimeout: duration,
    logger,
  },
  lock: { ...lease, ...single, wait: duration },
  tryLock: { ...lease, ...single },
  lockAll: { ...lease, wait: duration },
  tryLockAll: lease,
  campaign: { ...lease, wait: duration },
  lead: { ...lease, value: string },
  getLeader: { signal },
  release: { exitCode },
};

/** Validates options against a schema. An option that is undefined counts as absent. Durations become milliseconds. */
function parseOptions(schema, options = {}) {
  if (!isObject(options)) throw invalidRequest(`options must be an object, not ${inspect(options)}`);
  const parsed = {};
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(schema, name)) {
      throw invalidRequest(`unknown option ${name}; the options are ${Object.keys(schema).join(", ")}`);
    }
    if (value !== undefined) parsed[name] = schema[name](name, value);
  }
  return parsed;
}

/** Returns the TTL and the grace period, in milliseconds, that parsed options ask for. */
function leaseTiming({ ttl = DEFAULT_TTL_MS, grace = Math.max(MIN_GRACE_MS, ttl / 20) }) {
  if (ttl < MIN_TTL_MS) throw invalidRequest(`ttl must be at least 1s, not ${ttl}ms`, "invalid_ttl");
  if (grace > ttl / 2) throw invalidRequest(`grace must be at most half of the TTL, which is ${ttl}ms`, "invalid_ttl");
  return { ttl, grace };
}

module.exports = { callback, leaseTiming, parseOptions, resourceName, resourceNames, schemas, string };
