"use strict";

const { spawn } = require("node:child_process");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const { createInterface } = require("node:readline");
const { pathToFileURL } = require("node:url");
const { Client } = require("./lib/client.js");
const { UnavailableError, errorFromProblem } = require("./lib/errors.js");
const { holdOf } = require("./lib/grant.js");
const { clearTimeout, setTimeout } = require("./lib/timers.js");
const { Transport, parseObject } = require("./lib/transport.js");

const TIMEOUT_MS = 60_000;
const MAX_TMPDIR_BYTES = 70; // the path of the admin socket must fit in a socket address
// Runs a command until standard input is closed, and then deletes the directory $0. Unlike an exit handler, this also
// cleans up after a test process that was killed.
const SUPERVISOR_SCRIPT = '"$@" & exec 2>/dev/null; read -r _; kill -9 $!; wait; command -p rm -rf "$0"';

/** A one-node cluster in a child process. testing.d.ts documents the public members. */
class Sidecar {
  #admin;
  #stop;
  #clients = [];

  constructor(server, directory, stop) {
    this.server = server;
    const path = pathToFileURL(directory).pathname.replaceAll(",", "%2C"); // a comma would start a list
    this.#admin = new Transport({ server: `unix://${path}/admin.sock` });
    this.#stop = stop;
  }

  client(options) {
    const client = new Client({ ...options, server: this.server });
    this.#clients.push(client);
    return client;
  }

  async lose(grant) {
    grant.check();
    const { kind, label, names, token } = holdOf(grant);
    const target = `/v1/${kind}s/${encodeURIComponent(names[0])}/holders/${token}`;
    const request = { body: { message: "revoked by a test" }, timeout: TIMEOUT_MS };
    const { problem, inDoubt } = await this.#admin.call("DELETE", target, request);
    if (problem && !inDoubt) throw errorFromProblem(label, problem);
    await withTimeout(grant.lost, `the client did not report the loss of ${label}`);
  }

  async close() {
    await Promise.all(this.#clients.map((client) => client.close()));
    await this.#stop();
  }

  async [Symbol.asyncDispose]() {
    await this.close();
  }
}

async function startSidecar(t) {
  const binary = process.env.SIDELOCK_BINARY || "sidelock";
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("SIDELOCK_")));
  const parent = Buffer.byteLength(os.tmpdir()) <= MAX_TMPDIR_BYTES ? os.tmpdir() : "/tmp";
  const directory = fs.mkdtempSync(path.resolve(parent, "sidelock-"));
  const command = [binary, "serve", "--node=test", "--bootstrap-expect=1", "--cluster-state=new",
    `--data-dir=${directory}`, "--api-addr=127.0.0.1:0", "--peer-addr=127.0.0.1:0", "--log-format=json"];
  const options = { env, stdio: ["pipe", "ignore", "pipe"], detached: true };
  const child = spawn("/bin/sh", ["-c", SUPERVISOR_SCRIPT, directory, ...command], options);
  const exited = new Promise((resolve) => child.on("exit", resolve).on("error", resolve));
  const stop = async () => {
    child.ref();
    child.stdin.destroy();
    await exited;
  };
  let sidecar;
  try {
    sidecar = new Sidecar(await withTimeout(readAddress(child), "it did not become ready"), directory, stop);
  } catch (cause) {
    await stop();
    const message = `failed to start ${binary}: ${cause.message}; put sidelock on the PATH, or set SIDELOCK_BINARY`;
    throw new UnavailableError(message, { code: "unreachable", cause });
  }
  for (const handle of [child, child.stdin, child.stderr]) handle.unref();
  t?.after(() => sidecar.close());
  return sidecar;
}

/** Resolves with the URL that the sidecar logs when it is ready. It keeps reading, so that the pipe never fills up. */
function readAddress(child) {
  return new Promise((resolve, reject) => {
    let lastLine = "it exited";
    child.on("error", reject);
    createInterface({ input: child.stderr }).on("close", () => reject(new Error(lastLine))).on("line", (line) => {
      lastLine = line;
      const entry = parseObject(line);
      if (entry?.msg === "ready") resolve(`http://127.0.0.1:${new URL(entry.api).port}`);
    });
  });
}

function withTimeout(promise, message) {
  return new Promise((resolve, reject) => {
    const error = new UnavailableError(`${message} within ${TIMEOUT_MS}ms`, { code: "unreachable" });
    const timer = setTimeout(reject, TIMEOUT_MS, error);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

module.exports = { startSidecar };
