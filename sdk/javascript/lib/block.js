"use strict";

const { startTimer } = require("./abort.js");
const { clearTimeout } = require("./timers.js");

const MAX_STACK_DEPTH = 200;
const FRAME_NAME = /sidelockBlock\$\d+\$/g;

let lastId = 0;

/**
 * A callback that runs under a lock.
 *
 * A block that waits for its own lock would wait forever. To detect that, each block runs in a function with a unique
 * name, which then appears in the asynchronous stack trace of everything that the block awaits. AsyncLocalStorage
 * cannot serve here: it also follows timers and servers that a block merely starts, and it slows down every promise of
 * the program.
 */
class Block {
  frameName = `sidelockBlock$${++lastId}$`;
  /** Whether the callback has yet to return. */
  isWorking = true;
  /** Must be called when the callback has returned and the release is over. */
  end;

  #ended = new Promise((resolve) => (this.end = resolve));
  #drained;

  constructor(hold) {
    this.hold = hold;
    this.keys = resourceKeys(hold.kind, hold.names);
  }

  run(work, grant) {
    const frames = { [this.frameName]: async () => await work(grant) }; // only an await leaves a frame
    return frames[this.frameName]();
  }

  /**
   * Waits for the end of a block that has been told to stop, and resolves with true. If the callback still runs after
   * timeout milliseconds, it reports a loss, leaves the lease to expire, and resolves with false.
   */
  drain(timeout) {
    return (this.#drained ??= this.#drain(timeout));
  }

  async #drain(timeout) {
    let timer;
    await Promise.race([this.#ended, new Promise((resolve) => (timer = startTimer(resolve, timeout)))]);
    clearTimeout(timer);
    if (this.isWorking) {
      if (this.hold.isHeld) this.hold.lose("close_timeout", `the work did not stop within ${timeout}ms`);
      if (this.hold.isLost) await this.hold.leaveToExpire();
      if (this.isWorking) return false;
    }
    await this.#ended;
    return true;
  }
}

/** The running blocks of a client. */
class Blocks {
  #byFrameName = new Map();
  #countByKey = new Map();

  [Symbol.iterator]() {
    return this.#byFrameName.values();
  }

  add(block) {
    this.#byFrameName.set(block.frameName, block);
    for (const key of block.keys) this.#countByKey.set(key, (this.#countByKey.get(key) ?? 0) + 1);
  }

  delete(block) {
    this.#byFrameName.delete(block.frameName);
    for (const key of block.keys) {
      const count = this.#countByKey.get(key) - 1;
      if (count > 0) this.#countByKey.set(key, count);
      else this.#countByKey.delete(key);
    }
  }

  /** Reports whether a block runs under one of these resources. */
  hasAny(keys) {
    return keys.some((key) => this.#countByKey.has(key));
  }

  /** Returns the blocks that await the caller. It can miss a block, but never reports a wrong one. */
  async awaitingCaller() {
    // Once the pending microtasks have run, the caller's promise is linked to whatever awaits it.
    await undefined;
    await new Promise((resolve) => process.nextTick(resolve));
    const limit = Error.stackTraceLimit;
    Reflect.set(Error, "stackTraceLimit", MAX_STACK_DEPTH); // fails without an exception if Error is frozen
    const stack = String(new Error().stack);
    Reflect.set(Error, "stackTraceLimit", limit);
    return (stack.match(FRAME_NAME) ?? []).flatMap((name) => this.#byFrameName.get(name) ?? []);
  }
}

/** Returns a string for each name that tells a lock from an election of the same name. */
const resourceKeys = (kind, names) => names.map((name) => `${kind} ${name}`);

module.exports = { Block, Blocks, resourceKeys };
