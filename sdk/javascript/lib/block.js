"use strict";

const { setImmediate: nextTurn } = require("node:timers/promises");

const MAX_STACK_DEPTH = 200;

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
  #frameName = `sidelockBlock$${++lastId}$`;

  constructor(hold, exclusive) {
    this.hold = hold;
    this.exclusive = exclusive;
  }

  run(work, grant) {
    const frames = { [this.#frameName]: async () => await work(grant) }; // only an await leaves a frame
    return frames[this.#frameName]();
  }

  /** Returns those of the blocks that await the caller. It can miss a block, but never reports a wrong one. */
  static async awaitingCaller(blocks) {
    await nextTurn(); // by now, the caller's promise is linked to whatever awaits it
    const limit = Error.stackTraceLimit;
    Reflect.set(Error, "stackTraceLimit", MAX_STACK_DEPTH); // fails without an exception if Error is frozen
    const stack = String(new Error().stack);
    Reflect.set(Error, "stackTraceLimit", limit);
    return blocks.filter((block) => stack.includes(block.#frameName));
  }
}

module.exports = { Block };
