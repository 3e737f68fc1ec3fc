"use strict";

// The timers as they were when the package was loaded. The sidecar runs in real time, so the client must not use the
// fake timers that an application's test installs later.
const { clearTimeout, setImmediate, setTimeout } = require("node:timers");

module.exports = { clearTimeout, setImmediate, setTimeout };
