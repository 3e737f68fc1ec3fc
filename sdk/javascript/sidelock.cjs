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
// The sidecar renews the lock until the work finishes, even while this process is busy. If the lock is
// lost, the signal is aborted before anyone else can acquire it, and withLock rejects with Lost.
//
// The work's third argument stores a checkpoint: saved.save("row 4") writes a value that the next
// holder can read with saved.load().
//
// Environment variables: SIDELOCK_SERVER is the sidecar's address (default http://localhost:5625, or
// unix:///path). SIDELOCK_API_KEY is the API key, or SIDELOCK_API_KEY_FILE names a file that contains
// it. SIDELOCK_API_CA names the CA file for an https:// address.

const { AsyncLocalStorage } = require("node:async_hooks");
const { randomUUID } = require("node:crypto");
const dns = require("node:dns");
const { existsSync, openSync, readFileSync, readSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const os = require("node:os");
const { setTimeout: sleep } = require("node:timers/promises");

const LOOK = 200; // ms between deadline checks
const PAUSE = 1000; // a longer gap in ms means that the process was paused or busy
const CATCH_UP = 500; // ms to wait for a response after a pause

class Held extends Error {
  code = "lock_held";
}
class Lost extends Error {}
class Unavailable extends Error {}
for (const one of [Held, Lost, Unavailable]) one.prototype.name = one.name;

const withLock = (name, work, options = {}) => run("lock", name, work, options);

async function onLeading(name, work, options = {}) {
  for (let latest;;) {
    try {
      return await run("election", name, work, options);
    } catch (error) {
      if (!(error instanceof Lost || error instanceof Unavailable)) throw error;
      if (`${error}` !== latest) console.error(`${error}; trying again`); // log once per outage
      latest = `${error}`;
      await sleep(1000, undefined, { signal: options.signal });
    }
  }
}

const outer = new AsyncLocalStorage(); // the grants held by the current async task

async function run(kind, name, work, options) {
  const grant = new Grant(kind, name, options), others = outer.getStore() ?? [];
  if (others.some((other) => other.what === grant.what && !other.over)) {
    const text = `${grant.what}: this task has it already`;
    if (options.wait === undefined) throw new Error(`${text}, and would wait for itself`);
    throw new Held(text);
  }
  await grant.begin();
  let result, failure;
  try {
    result = await outer.run([...others, grant], () => work(grant.abort.signal, grant.token, {
      load: () => grant.load(), save: (data) => grant.save(data),
    }));
  } catch (error) {
    failure = { error };
  }
  await grant.end(failure);
  if (failure) throw failure.error;
  return result;
}

// now returns monotonic milliseconds, including suspended time, which Node's own clock omits on Linux.
// The file is kept open in case the process runs out of file descriptors.
const UPTIME = "/proc/uptime";
const uptime = existsSync(UPTIME) ? openSync(UPTIME) : null, text = Buffer.alloc(64);
const now = uptime === null
  ? () => performance.now()
  : () => 1000 * parseFloat(text.latin1Slice(0, readSync(uptime, text, 0, text.length, 0)));

let ca; // the CA for an https:// address
const readCA = () => {
  if (process.env.SIDELOCK_API_CA) ca ??= readFileSync(process.env.SIDELOCK_API_CA);
  return ca;
};

// readKey returns the API key. The key file is reread because it may be rotated.
const readKey = () => {
  const { SIDELOCK_API_KEY: key, SIDELOCK_API_KEY_FILE: file } = process.env;
  return key || !file ? key : readFileSync(file, "utf8");
};

const outages = new Map(); // per server: when the outage started and was last observed

// outage returns how long a server has been unavailable to this process. During a long outage, calls
// fail fast so that they do not stall all of the application's requests.
function outage(server, since) {
  const { began, noticed } = outages.get(server) ?? { began: since, noticed: since };
  const first = now() - noticed < 30000 ? Math.min(began, since) : since;
  outages.set(server, { began: first, noticed: now() });
  return now() - first;
}

// Grant is the state of a single lock acquisition.
class Grant {
  constructor(kind, name, { wait, ttl = 15, patience = 5, server, apiKey, signal, ...parameters }) {
    if (typeof name !== "string") throw new TypeError(`the name must be a string, not ${name}`);
    for (const [what, it] of Object.entries({ wait: wait ?? 0, ttl, patience })) {
      if (typeof it !== "number") throw new TypeError(`${what} must be a number of seconds, not ${it}`);
    }
    const address = server ?? process.env.SIDELOCK_SERVER ?? "localhost:5625";
    this.server = new URL(address.includes("://") ? address : `http://${address}`);
    this.key = (apiKey ?? readKey())?.trim();
    this.what = `${kind} ${name}`;
    this.which = { kind, name };
    const owner = `${os.hostname()}:${process.pid}`;
    this.parameters = { owner, ttl: `${Math.round(1000 * ttl)}ms`, ...parameters };
    this.lease = randomUUID(); // a client-chosen ID makes every request idempotent
    this.token = null;
    this.ttl = 15000;
    this.until = 0; // the safe deadline
    this.lost = null; // why the lock was lost
    this.version = 0; // last known version of the saved value; 0 if none
    this.released = 0; // status of the release response; 0 if none yet
    this.result = { unused: true }; // work outcome, sent with the release
    this.over = false; // the work has finished

    this.pipe = null; // null while disconnected
    this.queued = false;
    this.waitUntil = wait === undefined ? Infinity : now() + 1000 * wait;
    this.patience = 1000 * patience;
    this.served = now(); // when a sidecar last served this grant
    this.held = false; // keep is running
    this.looked = this.catchingUp = 0; // see judge

    this.abort = new AbortController(); // cancels the work
    this.caller = signal;
    this.stop = () => this.abort.abort(signal.reason);
  }

  loss(cause) {
    const why = this.lost ?? "its work has ended";
    return new Lost(`${this.what} is lost (token ${this.token}): ${why}`, { cause });
  }

  async load() {
    const { status, data } = await this.ask("GET", "?raw=true");
    return status === 200 ? data : undefined;
  }

  async save(data) {
    const encode = () => JSON.stringify({ value_base64: Buffer.from(data).toString("base64") });
    const body = data === undefined || data === null ? undefined : encode();
    let unknown = false;
    for (let status = 0; status !== 200;) {
      // The version check prevents a delayed duplicate from overwriting a later save.
      const query = `?token=${this.token}&version=${this.version}`;
      const answer = await this.ask(body ? "PUT" : "DELETE", query, body, () => { unknown = true; }).catch((error) => {
        if (unknown) error.message += "; an earlier attempt may have saved the value";
        throw error;
      });
      ({ status } = answer);
      this.version = JSON.parse(answer.data).version ?? 0;
    }
  }

  // ask sends a request for the saved value, retrying until the response is 200, no_value or
  // value_changed. It calls onUnknown for each attempt that may have taken effect.
  async ask(method, query, body, onUnknown) {
    for (;; await sleep(LOOK)) {
      if (this.lost || this.over) throw this.loss();
      let answer, refusal;
      try {
        answer = await call(this.server, this.key, method, `/v1/values/${this.which.name}${query}`, body);
        refusal = answer.status === 200 ? {} : JSON.parse(answer.data);
      } catch (error) {
        if (error.code !== "ECONNREFUSED") onUnknown?.();
        continue; // retry until a sidecar responds or the lock is lost
      }
      const { code, detail, retryable } = refusal;
      if (code === "outcome_unknown") onUnknown?.();
      if (answer.status === 200 || ["no_value", "value_changed"].includes(code)) return answer;
      if (code === "stale_token") {
        this.lost ??= "expired";
        throw this.loss();
      }
      if (!retryable || code === "values_full") throw new Error(`${this.what}: ${detail}`);
    }
  }

  // begin resolves once the lock is guaranteed. After that, keep maintains it.
  async begin() {
    try {
      while (!this.isCertain()) {
        this.caller?.throwIfAborted();
        await this.step();
        if (this.lost) this.startAgain();
      }
    } catch (error) {
      if (this.token) await this.release();
      this.hangUp();
      throw error;
    }
    this.held = true;
    this.result = {};
    this.looked = now();
    this.caller?.addEventListener("abort", this.stop);
    if (this.caller?.aborted) this.stop();
    this.keep();
  }

  async keep() {
    while (!this.over && !this.lost) {
      await this.step();
      this.judge();
    }
    if (!this.over) this.abort.abort(this.loss()); // the lock stays reserved until end is called
  }

  // end releases the lock after the work, and throws Lost if it was already lost. It first aborts
  // anything that the work left running, such as the rest of a failed Promise.all.
  async end(failure) {
    this.caller?.removeEventListener("abort", this.stop);
    const { lost } = this, certain = this.isCertain();
    this.over = true;
    this.abort.abort(new Lost(`${this.what} is released, because its work has ended`));
    if ("round" in this.parameters) this.result = { exit: failure ? 1 : 0 };
    await this.release();
    if (this.result.exit === 0 && certain && !lost && !this.released) await this.tell();
    this.hangUp();
    if (!this.released) this.releaseLater();
    if (lost || [409, 410].includes(this.released) || (!this.released && !certain)) {
      this.lost = lost ?? "its time was over before the end of the work";
      throw this.loss(failure?.error);
    }
  }

  // tell waits until the cluster has recorded the round as done, so that it is not repeated.
  async tell() {
    console.error(`${this.what}: the round is done, but no sidecar answers; waiting to say so`);
    const limit = now() + 3600000;
    for (let turn = 1; !this.released && now() < limit; turn++) {
      await sleep(LOOK);
      await this.release({ lookup: lookup(turn) });
    }
  }

  // releaseLater retries the release, so that waiters do not have to wait for the TTL.
  async releaseLater() {
    while (!this.released && now() < this.until) {
      await sleep(LOOK, undefined, { ref: false });
      await this.release();
    }
  }

  isCertain() {
    return now() < this.endBy();
  }

  // endBy returns when the work must stop, which is shortly before the safe deadline.
  endBy() {
    return this.until - Math.max(50, this.ttl / 20);
  }

  // judge marks the lock as lost once its deadline passes. If this process was paused or busy, the
  // sidecar may have renewed the lock, so it gets a short grace period to confirm that.
  judge() {
    const { pipe } = this, time = now(), endBy = this.endBy();
    if (time - this.looked > PAUSE) this.catchingUp = time + CATCH_UP;
    this.looked = time;
    const answered = pipe && !pipe.asking && pipe.asked >= endBy;
    if (time >= endBy && (time >= this.catchingUp || answered)) {
      this.lost ??= "it was not renewed in time";
    }
  }

  // step waits briefly for messages from the sidecar and handles them.
  async step() {
    this.pipe ??= this.connect();
    const { pipe } = this;
    const every = this.token && !this.isCertain() ? 20 : Math.min(2000, this.ttl / 12);
    if (now() - pipe.asked > every) pipe.ask();
    const left = this.held ? this.endBy() - now() : LOOK;
    const lines = await pipe.read(Math.min(LOOK, this.ttl / 12, Math.max(20, left)));
    for (const line of lines) if (this.pipe) await this.take(line);
    if (!this.pipe || this.over) return;
    const { href } = this.server, known = outages.has(href);
    if (pipe.error) await this.retry(pipe.error.message);
    else if (!this.held && pipe.asking && now() - pipe.asked > (known ? 1000 : this.patience)) {
      await this.retry("it hangs, or a proxy holds its answers back");
    } else if (!this.held && !this.queued && !this.token && now() - this.served > 1000
        && known && outage(href, this.served) > this.patience) {
      await this.retry("its group still does not answer");
    }
  }

  connect() {
    const pipe = new Pipe(this.server, this.key);
    this.queued = false;
    const left = this.waitUntil - now();
    const wait = left === Infinity ? {} : { wait: `${Math.max(0, Math.round(left))}ms` };
    if (this.token) this.call(pipe, "resume");
    else this.call(pipe, "hold", { ...wait, ...this.parameters });
    return pipe;
  }

  call(pipe, what, more) {
    pipe.send({ do: what, ...this.which, lease: this.lease, ...more });
  }

  async take(line) {
    const { status, event } = line;
    if (line.holds) { // keepalive response; validity counts from when the keepalive was sent
      this.pipe.asking = false;
      for (const held of line.holds) {
        this.until = Math.max(this.until, this.pipe.asked + held.valid_for_ms);
      }
      if (this.queued) this.served = now();
    } else if (event === "lost") {
      this.lost = line.why ?? line.reason;
    } else if (event) { // queued; jeopardy is left to the deadline check
      this.queued = true;
      this.served = now();
      outages.delete(this.server.href);
    } else if (status < 300 && [null, line.token].includes(this.token)) {
      this.token = line.token;
      this.ttl = line.ttl_ms;
      this.pipe.ask();
      outages.delete(this.server.href);
    } else if (status < 300 || (this.token && [409, 410, 423].includes(status))) {
      this.lost = line.reason ?? "expired"; // the cluster no longer knows the lease
    } else {
      await this.takeRefusal(status, line);
    }
  }

  async takeRefusal(status, line) {
    const text = `${this.what}: ${line.detail ?? line.title}`;
    if (status === 423 || status === 409) { // 409: the round has already finished
      const holders = (line.holders ?? []).map((holder) => holder.owner).join(", ");
      const error = new Held(holders ? `${this.what} is held by ${holders}` : text);
      throw Object.assign(error, { code: line.code });
    }
    if (status === 410) this.startAgain(); // the queue position was lost
    else if (this.token || status >= 500 || line.retryable) await this.retry(text);
    else throw new Error(text);
  }

  startAgain() {
    this.hangUp();
    this.lost = this.token = null;
    this.until = 0;
    this.lease = randomUUID();
  }

  async retry(why) {
    this.hangUp();
    if (!this.held && outage(this.server.href, this.served) > this.patience) {
      throw new Unavailable(`${this.what}: no sidecar serves it at ${this.server.href}: ${why}`);
    }
    await sleep(this.held ? 20 : LOOK);
  }

  // hangUp closes the connection. The sidecar releases the lock when it detects the disconnect.
  hangUp() {
    this.pipe?.close();
    this.pipe = null;
  }

  // release sends a release request, and sets released if a sidecar responds within two seconds.
  async release(more) {
    const pipe = new Pipe(this.server, this.key, more), limit = now() + 2000;
    this.call(pipe, "release", this.result);
    while (!this.released && !pipe.error && now() < limit) {
      for (const { status } of await pipe.read(LOOK)) {
        if (status < 423) this.released = status; // otherwise, try again
      }
    }
    pipe.close();
  }
}

// lookup resolves a server, putting a different address first on each turn in case a sidecar is hung.
const lookup = (turn) => (host, options, done) => {
  dns.lookup(host, { ...options, all: true }, (error, found = []) => {
    const first = found[turn % found.length];
    if (options.all) done(error, [first, ...found]);
    else done(error, first?.address, first?.family);
  });
};

// open starts a request on a dedicated connection.
function open(server, key, method, path, type, more) {
  const headers = { "Content-Type": type, Connection: "close" };
  if (key) headers.Authorization = `Bearer ${key}`;
  const { request } = server.protocol === "https:" ? https : http;
  const options = { method, agent: false, headers, ca: readCA(), ...more }, { pathname } = server;
  if (server.protocol === "unix:") return request({ ...options, socketPath: pathname, path });
  return request(new URL(`${pathname.replace(/\/$/, "")}${path}`, server), options);
}

// call sends a single request outside the pipeline.
function call(server, key, method, path, body) {
  return new Promise((done, fail) => {
    const request = open(server, key, method, path, "application/json");
    request.setTimeout(2000, () => request.destroy(new Error("no answer")));
    request.on("error", fail).on("response", (answer) => {
      const parts = [];
      answer.on("error", fail).on("data", (part) => parts.push(part))
        .on("end", () => done({ status: answer.statusCode, data: Buffer.concat(parts) }));
    });
    request.end(body);
  });
}

// Pipe is a POST /v1/pipeline connection. Requests and responses are newline-delimited JSON.
class Pipe {
  constructor(server, key, more) {
    this.asked = now(); // when the last keepalive was sent
    this.asking = false; // a keepalive is in flight
    this.calls = 0;
    this.lines = [];
    this.error = null; // why the connection closed
    this.wake = () => {};
    this.request = open(server, key, "POST", "/v1/pipeline", "application/x-ndjson", more);
    this.request.on("response", (answer) => this.listen(answer));
    this.request.on("error", (error) => this.end(error));
  }

  listen(answer) {
    let text = "";
    answer.setEncoding("utf8");
    answer.on("error", (error) => this.end(error)).on("data", (data) => {
      text += data;
      if (answer.statusCode !== 200) return;
      const lines = text.split("\n");
      text = lines.pop();
      for (const line of lines) this.take(line);
      this.wake();
    }).on("end", () => {
      const { statusCode: status } = answer;
      if (status !== 200) this.take(text, { status }); // the whole pipeline was rejected
      this.end(new Error("it has ended the connection"));
    });
  }

  take(line, more) {
    try {
      if (line) this.lines.push({ ...JSON.parse(line), ...more });
    } catch {
      this.end(new Error("what answers is no sidecar"));
    }
  }

  end(error) {
    this.error ??= error;
    this.wake();
  }

  close() {
    this.end(new Error("closed"));
    this.request.destroy();
  }

  send(call) {
    this.calls++;
    this.request.write(`${JSON.stringify({ id: this.calls, ...call })}\n`);
  }

  // ask sends a keepalive to learn the lock's validity, unless one is already in flight.
  ask() {
    if (this.asking) return;
    this.asked = now();
    this.asking = true;
    this.send({ do: "alive" });
  }

  // read returns the lines received within ms. Data that arrived during a process pause is included,
  // because Node polls sockets between timers and setImmediate callbacks.
  async read(ms) {
    if (!this.lines.length && !this.error) {
      await new Promise((done) => {
        const timer = setTimeout(() => setImmediate(done), ms);
        this.wake = () => {
          clearTimeout(timer);
          done();
        };
      });
    }
    return this.lines.splice(0);
  }
}

module.exports = { withLock, onLeading, Held, Lost, Unavailable };
