"use strict";

/** Warns about a grant that nobody can release. It stays held, because its work may still be running. */
class LeakDetector {
  #registry;
  // Registering a grant takes microseconds, and most are released before the next tick.
  #newGrants = new Map();

  constructor(session) {
    this.#registry = new FinalizationRegistry((label) => {
      if (session.closed) return;
      session.warn(`${label} was garbage collected without a release, and may stay held until the client is closed; ` +
        "use withLock or `await using`, set maxHold to limit the time, or call detach() to keep it on purpose");
    });
  }

  add(grant, label) {
    this.#newGrants.set(grant, label);
  }

  delete(grant) {
    if (!this.#newGrants.delete(grant)) this.#registry.unregister(grant);
  }

  tick() {
    for (const [grant, label] of this.#newGrants) this.#registry.register(grant, label, grant);
    this.#newGrants.clear();
  }
}

module.exports = { LeakDetector };
