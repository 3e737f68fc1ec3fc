"use strict";

const { clearTimeout, setTimeout } = require("./timers.js");

const MAX_TIMER_MS = 2 ** 31 - 1; // Node runs a longer timer at once

const listenersBySignal = new WeakMap();

/**
 * Calls listener when the signal, if any, is aborted or already has been. Returns a function that removes the listener.
 * All listeners of a signal share one event listener, because Node warns about more than ten.
 */
function onAbort(signal, listener) {
  if (signal?.aborted) listener();
  if (!signal || signal.aborted) return () => {};
  let entry = listenersBySignal.get(signal);
  if (!entry) {
    entry = { listeners: new Set(), dispatch: () => entry.listeners.forEach((call) => call()) };
    listenersBySignal.set(signal, entry);
    signal.addEventListener("abort", entry.dispatch);
  }
  entry.listeners.add(listener);
  return () => {
    if (!entry.listeners.delete(listener) || entry.listeners.size > 0) return;
    listenersBySignal.delete(signal);
    signal.removeEventListener("abort", entry.dispatch);
  };
}

/** Returns a signal that is aborted with the first of the given ones, and a function that disconnects it from them. */
function anySignal(...signals) {
  const controller = new AbortController();
  const removers = signals.map((signal) => onAbort(signal, () => controller.abort(signal.reason)));
  return [controller.signal, () => removers.forEach((remove) => remove())];
}

/** Like setTimeout, but limits the delay to what Node supports. */
const startTimer = (callback, ms) => setTimeout(callback, Math.min(ms, MAX_TIMER_MS));

/** Resolves after ms milliseconds, or as soon as the signal is aborted. */
async function sleepUnlessAborted(ms, signal) {
  let timer;
  let removeListener;
  await new Promise((resolve) => {
    timer = startTimer(resolve, ms);
    removeListener = onAbort(signal, resolve);
  });
  clearTimeout(timer);
  removeListener();
}

/** Reports whether an error says no more than that a signal was aborted with this reason. */
function isAbortError(error, reason) {
  if (reason === undefined) return false;
  return error === reason || (error?.name === "AbortError" && (error.cause ?? reason) === reason);
}

module.exports = { anySignal, isAbortError, onAbort, sleepUnlessAborted, startTimer };
