"use strict";

const dns = require("node:dns");
const { clearTimeout, setTimeout } = require("./timers.js");

const SLOW_LOOKUP_MS = 300; // how long a connection waits for a lookup if the name has known addresses

/**
 * Looks up the names in a list of servers. By default, Node runs only two lookups at a time, and it cannot cancel one.
 * A slow name must therefore never have more than one, and a name that is known must not need a free slot.
 */
class Resolver {
  #running = new Map(); // the promise of each name's lookup, until it has finished
  #known = new Map(); // the result of each name's latest successful lookup

  /** Works like dns.lookup with the option all, but reports the previous addresses if the lookup fails or is slow. */
  async lookup(host, options, callback) {
    let timer;
    const error = await new Promise((resolve) => {
      this.#refresh(host, options).then(resolve);
      if (this.#known.has(host)) timer = setTimeout(resolve, SLOW_LOOKUP_MS);
    });
    clearTimeout(timer);
    if (this.#known.has(host)) callback(null, this.#known.get(host));
    else callback(error);
  }

  /** Starts a lookup unless one is running. It resolves with the error, if there is one, and never rejects. */
  #refresh(host, options) {
    if (!this.#running.has(host)) {
      const lookup = new Promise((resolve, reject) => {
        dns.lookup(host, options, (error, found) => (error ? reject(error) : resolve(found)));
      });
      const finished = lookup.then((found) => void this.#known.set(host, found), (error) => error);
      this.#running.set(host, finished.finally(() => this.#running.delete(host)));
    }
    return this.#running.get(host);
  }
}

module.exports = { Resolver };
