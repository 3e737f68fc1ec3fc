"use strict";

const { AsyncResource } = require("node:async_hooks");
const { inspect } = require("node:util");
const { onAbort } = require("./abort.js");
const { LockLostError } = require("./errors.js");

/**
 * Tells the work that its grant has ended. It has no reference to the Grant, so that a discarded grant can be garbage
 * collected while its signal and its listeners keep working. All listeners run in the asynchronous context in which it
 * was created, which is that of the acquire.
 */
class Notifier {
  /** The AbortControllers of the HTTP requests in progress. */
  calls = new Set();

  #session;
  #hold;
  #stopSignal;
  #removeStopListener;
  #controller; // created on demand, because many short critical sections never ask for a signal
  #listeners = new Set();
  #context = new AsyncResource("sidelock.Grant");

  /** stopSignal, if any, also aborts the signal, but is not a loss. */
  constructor(session, hold, stopSignal) {
    this.#session = session;
    this.#hold = hold;
    this.#stopSignal = stopSignal;
    hold.onLost = () => {
      this.abort();
      for (const listener of this.#listeners) this.#notify(listener);
      this.#listeners.clear();
    };
  }

  get signal() {
    if (!this.#controller) {
      this.#controller = new AbortController();
      if (!this.#hold.isHeld) this.#controller.abort(this.endError());
      else this.#removeStopListener = onAbort(this.#stopSignal, () => this.#abortSignal(this.#stopSignal.reason));
    }
    return this.#controller.signal;
  }

  onLost(listener) {
    const entry = (error) => listener(error); // the same function may be registered twice
    if (this.#hold.lostError) this.#notify(entry);
    else this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /** Returns the error for a grant that has been lost or released. */
  endError() {
    const { label, lostError, token } = this.#hold;
    return lostError ?? new LockLostError(`${label} has been released`, { reason: "released", token });
  }

  abort() {
    this.#removeStopListener?.();
    if (this.#controller) this.#abortSignal(this.endError());
    for (const controller of this.calls) controller.abort();
  }

  #abortSignal(reason) {
    this.#context.runInAsyncScope(() => this.#controller.abort(reason));
  }

  /** Calls a listener outside the client's own state changes. Its failure must not affect other listeners. */
  #notify(listener) {
    this.#context.runInAsyncScope(() => {
      Promise.resolve(this.#hold.lostError).then(listener).catch((failure) => {
        this.#session.warn(`${this.#hold.label}: an onLost listener failed: ${inspect(failure)}`);
      });
    });
  }
}

module.exports = { Notifier };
