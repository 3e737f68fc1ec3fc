"use strict";

const os = require("node:os");
const { setTimeout: sleep } = require("node:timers/promises");
const { inspect } = require("node:util");
const { Block } = require("./block.js");
const { LockHeldError, LockLostError, UnavailableError, errorFromProblem, invalidRequest } = require("./errors.js");
const { Grant, releaseAfterBlock } = require("./grant.js");
const { Hold } = require("./hold.js");
const { callback, parseOptions, resourceName, resourceNames, schemas, string } = require("./options.js");
const { Session } = require("./session.js");
const { Transport } = require("./transport.js");

const DEFAULT_RETRY_TIMEOUT_MS = 5000;
const CAMPAIGN_BACKOFF_MS = 1000;

const isExclusive = ({ limit = 1, shared }) => limit === 1 && !shared;
const ignore = () => {};

/** A connection to a sidelock sidecar. index.d.ts documents the public members. */
class Client {
  #session;
  #owner;
  #blockEnds = new Map(); // maps the hold of each running block to a promise for its end
  #blocksByName = new Map(); // maps the name of a lock to the set of blocks that run under it
  #closed; // the result of close, once it has been called

  constructor(options) {
    const parsed = parseOptions(schemas.client, options);
    const { owner, retryTimeout = DEFAULT_RETRY_TIMEOUT_MS, logger = console } = parsed;
    this.#owner = owner ?? `${os.hostname()}:${process.pid}`;
    this.#session = new Session(new Transport(parsed), retryTimeout, logger);
  }

  async lock(name, options) {
    return await this.#grant("lock", [resourceName("name", name)], parseOptions(schemas.lock, options));
  }

  async tryLock(name, options) {
    return await this.#tryGrant([resourceName("name", name)], parseOptions(schemas.tryLock, options));
  }

  async lockAll(names, options) {
    return await this.#grant("lock", resourceNames("names", names), parseOptions(schemas.lockAll, options));
  }

  async tryLockAll(names, options) {
    return await this.#tryGrant(resourceNames("names", names), parseOptions(schemas.tryLockAll, options));
  }

  async withLock(name, options, work) {
    if (work === undefined) [options, work] = [undefined, options];
    callback("the last argument", work);
    const isSeveral = Array.isArray(name);
    const names = isSeveral ? resourceNames("names", name) : [resourceName("name", name)];
    const parsed = parseOptions(isSeveral ? schemas.lockAll : schemas.lock, options);
    return await this.#runBlock(await this.#acquire("lock", names, parsed), parsed, work);
  }

  async campaign(name, value, options) {
    const parsed = { ...parseOptions(schemas.campaign, options), value: string("value", value) };
    return await this.#grant("election", [resourceName("name", name)], parsed);
  }

  async lead(name, options, work) {
    if (work === undefined) [options, work] = [undefined, options];
    callback("the last argument", work);
    const names = [resourceName("name", name)];
    const parsed = parseOptions(schemas.lead, options);
    const { signal } = parsed;
    this.#checkOpen();
    let lastOutage;
    while (!signal?.aborted && !this.#closed) {
      let hold;
      try {
        hold = await this.#acquire("election", names, parsed);
        lastOutage = undefined;
        return await this.#runBlock(hold, parsed, work);
      } catch (error) {
        if (signal?.aborted && (error === signal.reason || error?.cause === signal.reason)) break;
        if (!hold && this.#closed) break;
        if (hold ? !hold.lostError : !(error instanceof UnavailableError)) throw error;
        if (!hold && error.message !== lastOutage) this.#session.warn(`${(lastOutage = error.message)}; retrying`);
        if (hold && error.cause !== undefined && error.cause?.name !== "AbortError") {
          this.#session.warn(`${hold.label}: the leader's work failed after the loss: ${inspect(error.cause)}`);
        }
      }
      if (!this.#closed) await sleep(CAMPAIGN_BACKOFF_MS, undefined, { signal }).catch(ignore);
    }
    return undefined;
  }

  async getLeader(name, options) {
    const path = `/v1/elections/${encodeURIComponent(resourceName("name", name))}`;
    const { signal } = parseOptions(schemas.getLeader, options);
    this.#checkOpen();
    signal?.throwIfAborted();
    const { transport, retryTimeout } = this.#session;
    const { result, problem } = await transport.call("GET", path, { signal, timeout: retryTimeout });
    signal?.throwIfAborted();
    if (problem) throw errorFromProblem(`election ${name}`, problem);
    if (!result.leader || result.leader.end_reason) return null;
    const { owner, value, token, metadata } = result.leader;
    return { owner, value, token, metadata: metadata ?? {} };
  }

  async close() {
    this.#closed ??= this.#close();
    // A block that closes the client cannot wait for its own end.
    const blocks = [...this.#blocksByName.values()].flatMap((set) => [...set]);
    if (blocks.length === 0 || (await Block.awaitingCaller(blocks)).length === 0) await this.#closed;
  }

  async [Symbol.asyncDispose]() {
    await this.close();
  }

  async #close() {
    await undefined; // the listeners of the grants must find the client closed
    const session = this.#session;
    await Promise.allSettled([...session.holds].map(async (hold) => {
      hold.abandon("client_closed", "the client was closed");
      if (this.#blockEnds.has(hold)) await this.#blockEnds.get(hold);
      else if (hold.isLost) await sleep(hold.grace); // the work has this long to stop
      await (hold.isLost ? hold.leaveToExpire() : hold.release({})); // unless it was released, its work may still run
    }));
    session.close();
  }

  #checkOpen() {
    if (this.#closed) throw invalidRequest("the client is closed", "client_closed");
  }

  async #grant(kind, names, options) {
    return new Grant(this.#session, await this.#acquire(kind, names, options));
  }

  async #tryGrant(names, options) {
    try {
      return await this.#grant("lock", names, { ...options, wait: 0 });
    } catch (error) {
      if (error instanceof LockHeldError) return null;
      throw error;
    }
  }

  /** Returns a hold that is valid now. */
  async #acquire(kind, names, options) {
    const { signal } = options;
    options.owner ??= this.#owner;
    for (;;) {
      this.#checkOpen();
      signal?.throwIfAborted();
      const hold = new Hold(this.#session, kind, names, options);
      const cancel = () => hold.cancel(signal.reason);
      signal?.addEventListener("abort", cancel);
      try {
        const rivals = options.wait === undefined ? this.#conflictingBlocks(hold, options) : [];
        if (rivals.length > 0) {
          hold.acquired.catch(ignore); // it is awaited below
          if ((await Block.awaitingCaller(rivals)).length > 0) {
            const message = `${hold.label} is already held by the caller; waiting for it would deadlock`;
            hold.cancel(invalidRequest(message, "deadlock"));
          }
        }
        await hold.acquired;
      } finally {
        signal?.removeEventListener("abort", cancel);
      }
      // Other code has run since the grant arrived, and a loss may have arrived together with it.
      if (hold.isHeld && !hold.isOverdue && !signal?.aborted && !this.#closed) return hold;
      await hold.release({ not_started: true }).catch(ignore);
    }
  }

  #conflictingBlocks({ kind, names }, options) {
    return names
      .flatMap((name) => [...(this.#blocksByName.get(`${kind} ${name}`) ?? [])])
      .filter((block) => block.exclusive || isExclusive(options));
  }

  /** Calls work, and then releases the hold. A loss takes precedence over the result of work. */
  async #runBlock(hold, options, work) {
    const grant = new Grant(this.#session, hold, options.signal);
    const block = new Block(hold, isExclusive(options));
    const unregister = this.#register(block);
    let result;
    let failure;
    try {
      grant.check();
      result = await block.run(work, grant);
    } catch (error) {
      failure = { error };
    }
    try {
      const exitCode = failure ? 1 : 0;
      await releaseAfterBlock(this.#session, grant, hold.round === undefined ? undefined : { exitCode });
    } catch (error) {
      if (!failure || failure.error === error) throw error;
      if (error instanceof LockLostError) throw new LockLostError(error.message, { ...error, cause: failure.error });
      this.#session.warn(error.message);
    } finally {
      unregister();
    }
    if (failure) throw failure.error;
    return result;
  }

  /** Records a running block, and returns the function to call at its end. */
  #register(block) {
    const keys = block.hold.names.map((name) => `${block.hold.kind} ${name}`);
    let resolve;
    this.#blockEnds.set(block.hold, new Promise((resolveEnd) => (resolve = resolveEnd)));
    for (const key of keys) this.#blocksByName.set(key, (this.#blocksByName.get(key) ?? new Set()).add(block));
    return () => {
      this.#blockEnds.delete(block.hold);
      for (const key of keys) {
        const blocks = this.#blocksByName.get(key);
        if (blocks?.delete(block) && blocks.size === 0) this.#blocksByName.delete(key);
      }
      resolve();
    };
  }
}

module.exports = { Client };
