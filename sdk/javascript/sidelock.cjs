"use strict";
// Distributed locks and leader election through a sidelock sidecar.
//
// This is a single file with no dependencies, for Node.js 18 or later. See sidelock.d.cts for types and
// options.
//
//     import { withLock, onLeading } from "./sidelock.cjs"; // or require
//
//     await withLock("payments", async (signal, token) => charge(order, signal));
//
// The sidecar renews the lock until the callback finishes, even while the event loop is blocked. If the
// lock is lost, the signal is aborted before anyone else can acquire the lock, and withLock rejects with
// Lost.
//
// The callback's third argument stores checkpoints: saved.save("row 4") writes a value that the next
// holder can read with saved.load().
//
// Environment variables:
//     SIDELOCK_SERVER        The sidecar's URL or unix:///path. Defaults to http://localhost:5625.
//     SIDELOCK_API_KEY       The API key.
//     SIDELOCK_API_KEY_FILE  A file that contains the API key, used if SIDELOCK_API_KEY is not set.
//     SIDELOCK_API_CA        The CA certificate file for an https:// URL.

const { AsyncLocalStorage } = require("node:async_hooks");
const { randomUUID } = require("node:crypto");
const dns = require("node:dns");
const { existsSync, openSync, readFileSync, readSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const os = require("node:os");
const { setTimeout: sleep } = require("node:timers/promises");

const POLL_INTERVAL_MS = 200; // time between deadline checks, and between retries
const PAUSE_THRESHOLD_MS = 1000; // a longer gap between checks means that the process was paused or busy
const PAUSE_GRACE_MS = 500; // how long to wait for a keepalive response after a pause

class Held extends Error {
  code = "lock_held";
}
class Lost extends Error {}
class Unavailable extends Error {}
for (const type of [Held, Lost, Unavailable]) type.prototype.name = type.name;

const withLock = (name, work, options = {}) => run("lock", name, work, options);

async function onLeading(name, work, options = {}) {
  for (let lastError;;) {
    try {
      return await run("election", name, work, options);
    } catch (error) {
      if (!(error instanceof Lost || error instanceof Unavailable)) throw error;
      if (`${error}` !== lastError) console.error(`${error}; retrying`); // log once per outage
      lastError = `${error}`;
      await sleep(1000, undefined, { signal: options.signal });
    }
  }
}

const activeGrants = new AsyncLocalStorage(); // the grants held by the current async task

async function run(kind, name, work, options) {
  const grant = new Grant(kind, name, options);
  const enclosing = activeGrants.getStore() ?? [];
  if (enclosing.some((other) => other.label === grant.label && !other.finished)) {
    const message = `${grant.label} is already held by this task`;
    if (options.wait === undefined) throw new Error(`${message}; waiting for it would deadlock`);
    throw new Held(message);
  }
  await grant.acquire();
  const saved = { load: () => grant.load(), save: (data) => grant.save(data) };
  const { signal } = grant.controller;
  let result, failure;
  try {
    result = await activeGrants.run([...enclosing, grant], () => work(signal, grant.token, saved));
  } catch (error) {
    failure = { error };
  }
  await grant.finish(failure);
  if (failure) throw failure.error;
  return result;
}

// The file is kept open in case the process runs out of file descriptors.
const UPTIME_PATH = "/proc/uptime";
const uptimeFd = existsSync(UPTIME_PATH) ? openSync(UPTIME_PATH) : null;
const uptimeBuffer = Buffer.alloc(64);

/** Returns monotonic milliseconds, including time spent suspended, which Node's clock omits on Linux. */
const now = uptimeFd === null
  ? () => performance.now()
  : () => {
    const length = readSync(uptimeFd, uptimeBuffer, 0, uptimeBuffer.length, 0);
    return 1000 * parseFloat(uptimeBuffer.latin1Slice(0, length));
  };

let ca; // the cached CA certificate for https:// URLs
const readCA = () => {
  if (process.env.SIDELOCK_API_CA) ca ??= readFileSync(process.env.SIDELOCK_API_CA);
  return ca;
};

/** Returns the API key. The key file is read every time, because it may be rotated. */
const readApiKey = () => {
  const { SIDELOCK_API_KEY: key, SIDELOCK_API_KEY_FILE: file } = process.env;
  return key || !file ? key : readFileSync(file, "utf8");
};

const outages = new Map(); // maps a server to the times when its outage started and was last observed

/**
 * Records a failure and returns how long the server has been unavailable to this process. During a long
 * outage, calls fail fast so that they do not stall all of the application's requests.
 */
function recordOutage(server, since) {
  const previous = outages.get(server) ?? { started: since, lastSeen: since };
  const started = now() - previous.lastSeen < 30000 ? Math.min(previous.started, since) : since;
  outages.set(server, { started, lastSeen: now() });
  return now() - started;
}

/** The state of a single lock acquisition. All times are in milliseconds. */
class Grant {
  constructor(kind, name, { wait, ttl = 15, patience = 5, server, apiKey, signal, ...parameters }) {
    if (typeof name !== "string") throw new TypeError(`name must be a string, not ${name}`);
    for (const [option, value] of Object.entries({ wait: wait ?? 0, ttl, patience })) {
      if (typeof value !== "number") {
        throw new TypeError(`${option} must be a number of seconds, not ${value}`);
      }
    }
    const address = server ?? process.env.SIDELOCK_SERVER ?? "localhost:5625";
    this.server = new URL(address.includes("://") ? address : `http://${address}`);
    this.apiKey = (apiKey ?? readApiKey())?.trim();
    this.label = `${kind} ${name}`;
    this.resource = { kind, name };
    const owner = `${os.hostname()}:${process.pid}`;
    this.parameters = { owner, ttl: `${Math.round(1000 * ttl)}ms`, ...parameters };
    this.lease = randomUUID(); // a client-chosen ID makes every request idempotent
    this.token = null;
    this.ttl = 15000;
    this.validUntil = 0; // the lock is guaranteed until this time
    this.lostReason = null; // null unless the lock was lost
    this.version = 0; // last known version of the saved value; 0 if none
    this.releaseStatus = 0; // status of the release response; 0 if none yet
    this.releaseParams = { not_started: true }; // the outcome of the work
    this.finished = false; // the work has finished

    this.pipeline = null; // null while disconnected
    this.queued = false;
    this.waitDeadline = wait === undefined ? Infinity : now() + 1000 * wait;
    this.patience = 1000 * patience;
    this.lastProgress = now(); // when a sidecar last made progress on this request
    this.held = false; // the lock has been acquired
    this.lastCheck = this.graceUntil = 0; // see checkDeadline

    this.controller = new AbortController(); // cancels the work
    this.callerSignal = signal;
    this.onCallerAbort = () => this.controller.abort(signal.reason);
  }

  lostError(cause) {
    const reason = this.lostReason ?? "the callback has already finished";
    return new Lost(`${this.label} was lost (token ${this.token}): ${reason}`, { cause });
  }

  async load() {
    const { status, data } = await this.requestValue("GET", "?raw=true");
    return status === 200 ? data : undefined;
  }

  async save(data) {
    const encode = () => JSON.stringify({ value_base64: Buffer.from(data).toString("base64") });
    const body = data === undefined || data === null ? undefined : encode();
    const method = body ? "PUT" : "DELETE";
    let inDoubt = false;
    const onUnknown = () => { inDoubt = true; };
    for (let status = 0; status !== 200;) {
      // The version check prevents a delayed duplicate from overwriting a later save.
      const query = `?token=${this.token}&version=${this.version}`;
      const response = await this.requestValue(method, query, body, onUnknown).catch((error) => {
        if (inDoubt) error.message += "; an earlier attempt may have saved the value";
        throw error;
      });
      ({ status } = response);
      this.version = JSON.parse(response.data).version ?? 0;
    }
  }

  /**
   * Sends a request for the saved value, retrying until it returns 200, no_value or version_mismatch.
   * Calls onUnknown for each attempt whose outcome is unknown.
   */
  async requestValue(method, query, body, onUnknown) {
    for (;; await sleep(POLL_INTERVAL_MS)) {
      if (this.lostReason || this.finished) throw this.lostError();
      let response, problem;
      try {
        const path = `/v1/values/${this.resource.name}${query}`;
        response = await httpRequest(this.server, this.apiKey, method, path, body);
        problem = response.status === 200 ? {} : JSON.parse(response.data);
      } catch (error) {
        if (error.code !== "ECONNREFUSED") onUnknown?.();
        continue; // retry until a sidecar responds or the lock is lost
      }
      const { code, detail, retryable } = problem;
      if (code === "outcome_unknown") onUnknown?.();
      if (response.status === 200 || ["no_value", "version_mismatch"].includes(code)) return response;
      if (code === "stale_token") {
        this.lostReason ??= "expired";
        throw this.lostError();
      }
      if (!retryable || code === "value_quota_exceeded") throw new Error(`${this.label}: ${detail}`);
    }
  }

  /** Resolves once the lock is guaranteed, and starts monitoring it. */
  async acquire() {
    try {
      while (!this.isValid()) {
        this.callerSignal?.throwIfAborted();
        await this.poll();
        if (this.lostReason) this.reset();
      }
    } catch (error) {
      if (this.token) await this.release();
      this.disconnect();
      throw error;
    }
    this.held = true;
    this.releaseParams = {};
    this.lastCheck = now();
    this.callerSignal?.addEventListener("abort", this.onCallerAbort);
    if (this.callerSignal?.aborted) this.onCallerAbort();
    this.monitor();
  }

  /** Monitors the lock until the work finishes, and aborts the work if the lock is lost. */
  async monitor() {
    while (!this.finished && !this.lostReason) {
      await this.poll();
      this.checkDeadline();
    }
    // The connection stays open, which keeps the lock reserved until finish is called.
    if (!this.finished) this.controller.abort(this.lostError());
  }

  /**
   * Releases the lock after the work, and throws Lost if it was already lost. It first aborts anything
   * that the work left running, such as the rest of a failed Promise.all.
   */
  async finish(failure) {
    this.callerSignal?.removeEventListener("abort", this.onCallerAbort);
    const { lostReason } = this;
    const valid = this.isValid();
    this.finished = true;
    this.controller.abort(new Lost(`${this.label} was released because the callback finished`));
    if ("round" in this.parameters) this.releaseParams = { exit_code: failure ? 1 : 0 };
    await this.release();
    if (this.releaseParams.exit_code === 0 && valid && !lostReason && !this.releaseStatus) {
      await this.reportRoundDone();
    }
    this.disconnect();
    if (!this.releaseStatus) this.retryRelease();
    if (lostReason || [409, 410].includes(this.releaseStatus) || (!this.releaseStatus && !valid)) {
      this.lostReason = lostReason ?? "the lease deadline passed before the callback finished";
      throw this.lostError(failure?.error);
    }
  }

  /** Waits until the cluster has recorded the round as done, so that it is not repeated. */
  async reportRoundDone() {
    console.error(`${this.label}: failed to report the completed round; retrying`);
    const deadline = now() + 3600000;
    for (let attempt = 1; !this.releaseStatus && now() < deadline; attempt++) {
      await sleep(POLL_INTERVAL_MS);
      await this.release({ lookup: rotatingLookup(attempt) });
    }
  }

  /** Retries the release so that waiters do not have to wait for the lease to expire. */
  async retryRelease() {
    while (!this.releaseStatus && now() < this.validUntil) {
      await sleep(POLL_INTERVAL_MS, undefined, { ref: false });
      await this.release();
    }
  }

  isValid() {
    return now() < this.stopDeadline();
  }

  /** Returns when the work must stop, which is shortly before the lease can expire. */
  stopDeadline() {
    return this.validUntil - Math.max(50, this.ttl / 20);
  }

  /**
   * Marks the lock as lost once its deadline passes. If this process was paused or busy, the sidecar may
   * have renewed the lease in the meantime, so it gets a short grace period to confirm the renewal.
   */
  checkDeadline() {
    const { pipeline } = this;
    const time = now();
    const stopDeadline = this.stopDeadline();
    if (time - this.lastCheck > PAUSE_THRESHOLD_MS) this.graceUntil = time + PAUSE_GRACE_MS;
    this.lastCheck = time;
    const responded = pipeline && !pipeline.keepalivePending && pipeline.keepaliveSentAt >= stopDeadline;
    if (time >= stopDeadline && (time >= this.graceUntil || responded)) {
      this.lostReason ??= "the lease was not renewed in time";
    }
  }

  /** Waits briefly for messages from the sidecar and handles them. */
  async poll() {
    this.pipeline ??= this.connect();
    const { pipeline } = this;
    const interval = this.token && !this.isValid() ? 20 : Math.min(2000, this.ttl / 12);
    if (now() - pipeline.keepaliveSentAt > interval) pipeline.sendKeepalive();
    const remaining = this.held ? this.stopDeadline() - now() : POLL_INTERVAL_MS;
    const lines = await pipeline.read(Math.min(POLL_INTERVAL_MS, this.ttl / 12, Math.max(20, remaining)));
    for (const line of lines) if (this.pipeline) await this.handleMessage(line);
    if (!this.pipeline || this.finished) return;
    const { href } = this.server;
    const knownOutage = outages.has(href);
    const timeout = knownOutage ? 1000 : this.patience;
    if (pipeline.error) {
      await this.retry(pipeline.error.message);
    } else if (!this.held && pipeline.keepalivePending && now() - pipeline.keepaliveSentAt > timeout) {
      await this.retry("timed out; the sidecar is hung or a proxy is buffering responses");
    } else if (!this.held && !this.queued && !this.token && now() - this.lastProgress > 1000
        && knownOutage && recordOutage(href, this.lastProgress) > this.patience) {
      await this.retry("the cluster is still unavailable");
    }
  }

  connect() {
    const pipeline = new Pipeline(this.server, this.apiKey);
    this.queued = false;
    const remaining = this.waitDeadline - now();
    const wait = remaining === Infinity ? {} : { wait: `${Math.max(0, Math.round(remaining))}ms` };
    if (this.token) this.send(pipeline, "resume");
    else this.send(pipeline, "hold", { ...wait, ...this.parameters });
    return pipeline;
  }

  send(pipeline, op, params) {
    pipeline.send({ op, ...this.resource, lease: this.lease, ...params });
  }

  async handleMessage(line) {
    const { status, event } = line;
    if (line.holds) { // keepalive response; validity counts from when the keepalive was sent
      this.pipeline.keepalivePending = false;
      for (const hold of line.holds) {
        this.validUntil = Math.max(this.validUntil, this.pipeline.keepaliveSentAt + hold.valid_for_ms);
      }
      if (this.queued) this.lastProgress = now();
    } else if (event === "lost") {
      this.lostReason = line.message ?? line.reason;
    } else if (event) { // "queued"; a "jeopardy" event is covered by the deadline check
      this.queued = true;
      this.lastProgress = now();
      outages.delete(this.server.href);
    } else if (status < 300 && [null, line.token].includes(this.token)) {
      this.token = line.token;
      this.ttl = line.ttl_ms;
      this.pipeline.sendKeepalive();
      outages.delete(this.server.href);
    } else if (status < 300 || (this.token && [409, 410, 423].includes(status))) {
      this.lostReason = line.reason ?? "expired"; // the cluster no longer knows the lease
    } else {
      await this.handleError(status, line);
    }
  }

  async handleError(status, line) {
    const message = `${this.label}: ${line.detail ?? line.title}`;
    if (status === 423 || status === 409) { // 409: the round has already finished
      const holders = (line.holders ?? []).map((holder) => holder.owner).join(", ");
      const error = new Held(holders ? `${this.label} is held by ${holders}` : message);
      throw Object.assign(error, { code: line.code });
    }
    if (status === 410) this.reset(); // the queue position was lost
    else if (this.token || status >= 500 || line.retryable) await this.retry(message);
    else throw new Error(message);
  }

  reset() {
    this.disconnect();
    this.lostReason = this.token = null;
    this.validUntil = 0;
    this.lease = randomUUID();
  }

  async retry(cause) {
    this.disconnect();
    if (!this.held && recordOutage(this.server.href, this.lastProgress) > this.patience) {
      throw new Unavailable(`${this.label}: sidecar at ${this.server.href} is unavailable: ${cause}`);
    }
    await sleep(this.held ? 20 : POLL_INTERVAL_MS);
  }

  /** Closes the connection. The sidecar releases the lock when it detects the disconnect. */
  disconnect() {
    this.pipeline?.close();
    this.pipeline = null;
  }

  /** Sends a release request, and sets releaseStatus if a sidecar responds within two seconds. */
  async release(requestOptions) {
    const pipeline = new Pipeline(this.server, this.apiKey, requestOptions);
    const deadline = now() + 2000;
    this.send(pipeline, "release", this.releaseParams);
    while (!this.releaseStatus && !pipeline.error && now() < deadline) {
      for (const { status } of await pipeline.read(POLL_INTERVAL_MS)) {
        if (status < 423) this.releaseStatus = status; // the caller retries on any other status
      }
    }
    pipeline.close();
  }
}

/** Returns a DNS lookup that puts a different address first on each attempt, in case a sidecar is hung. */
const rotatingLookup = (attempt) => (host, options, callback) => {
  dns.lookup(host, { ...options, all: true }, (error, addresses = []) => {
    const first = addresses[attempt % addresses.length];
    if (options.all) callback(error, [first, ...addresses]);
    else callback(error, first?.address, first?.family);
  });
};

/** Starts a request on a dedicated connection. */
function openRequest(server, key, method, path, contentType, requestOptions) {
  const headers = { "Content-Type": contentType, Connection: "close" };
  if (key) headers.Authorization = `Bearer ${key}`;
  const { request } = server.protocol === "https:" ? https : http;
  const options = { method, agent: false, headers, ca: readCA(), ...requestOptions };
  const { pathname } = server;
  if (server.protocol === "unix:") return request({ ...options, socketPath: pathname, path });
  return request(new URL(`${pathname.replace(/\/$/, "")}${path}`, server), options);
}

/** Sends a single request outside the pipeline, and resolves with its status and body. */
function httpRequest(server, key, method, path, body) {
  return new Promise((resolve, reject) => {
    const request = openRequest(server, key, method, path, "application/json");
    request.setTimeout(2000, () => request.destroy(new Error("request timed out")));
    request.on("error", reject).on("response", (response) => {
      const chunks = [];
      response.on("error", reject).on("data", (chunk) => chunks.push(chunk))
        .on("end", () => resolve({ status: response.statusCode, data: Buffer.concat(chunks) }));
    });
    request.end(body);
  });
}

/** A POST /v1/pipeline connection. Requests and responses are newline-delimited JSON. */
class Pipeline {
  constructor(server, key, requestOptions) {
    this.keepaliveSentAt = now(); // when the last keepalive was sent
    this.keepalivePending = false;
    this.lastId = 0;
    this.lines = [];
    this.error = null; // why the connection closed
    this.wake = () => {};
    this.request = openRequest(server, key, "POST", "/v1/pipeline", "application/x-ndjson", requestOptions);
    this.request.on("response", (response) => this.readResponse(response));
    this.request.on("error", (error) => this.fail(error));
  }

  readResponse(response) {
    let text = "";
    response.setEncoding("utf8");
    response.on("error", (error) => this.fail(error)).on("data", (data) => {
      text += data;
      if (response.statusCode !== 200) return;
      const lines = text.split("\n");
      text = lines.pop();
      for (const line of lines) this.parseLine(line);
      this.wake();
    }).on("end", () => {
      const { statusCode: status } = response;
      if (status !== 200) this.parseLine(text, { status }); // the whole pipeline was rejected
      this.fail(new Error("connection closed by the server"));
    });
  }

  parseLine(line, extraFields) {
    try {
      if (line) this.lines.push({ ...JSON.parse(line), ...extraFields });
    } catch {
      this.fail(new Error("invalid JSON in response; the server may not be a sidelock node"));
    }
  }

  fail(error) {
    this.error ??= error;
    this.wake();
  }

  close() {
    this.fail(new Error("closed"));
    this.request.destroy();
  }

  send(request) {
    this.lastId++;
    this.request.write(`${JSON.stringify({ id: this.lastId, ...request })}\n`);
  }

  /** Sends a keepalive to learn the lock's validity, unless one is already in flight. */
  sendKeepalive() {
    if (this.keepalivePending) return;
    this.keepaliveSentAt = now();
    this.keepalivePending = true;
    this.send({ op: "keepalive" });
  }

  /**
   * Returns the messages received within timeoutMs. Data that arrived during a process pause is included,
   * because Node polls sockets between timers and setImmediate callbacks.
   */
  async read(timeoutMs) {
    if (!this.lines.length && !this.error) {
      await new Promise((resolve) => {
        const timer = setTimeout(() => setImmediate(resolve), timeoutMs);
        this.wake = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
    return this.lines.splice(0);
  }
}

module.exports = { withLock, onLeading, Held, Lost, Unavailable };
