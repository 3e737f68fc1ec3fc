"use strict";

const { AsyncResource } = require("node:async_hooks");

// Node has no API for an empty asynchronous context, so this is the one in which the package was loaded.
const root = new AsyncResource("sidelock.Client");

/**
 * Calls a function outside the caller's asynchronous context. A timer or connection that serves all callers would
 * otherwise keep the AsyncLocalStorage stores of the one that started it, and expose them to the logger.
 */
const runInRootContext = (callback) => root.runInAsyncScope(callback);

module.exports = { runInRootContext };
