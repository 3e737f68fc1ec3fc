"use strict";

// This module computes the Sidelock-Socket header, from which a sidecar can tell that no proxy is in between.
// The sidecar describes its own end of the connection in the same way. Only if the descriptions are equal does it
// release the locks when the connection is closed. Without the header, they expire.

const fs = require("node:fs");

/** Returns the header for a connection to the Unix socket that is at path now, or undefined if there is none. */
function describeSocketFile(path) {
  const stats = unlessFailed(() => fs.statSync(path, { bigint: true }));
  if (!stats) return undefined;
  return join("unix", bootId(), BigInt.asUintN(64, stats.dev), BigInt.asUintN(64, stats.ino));
}

/** Returns the header for a connected TCP socket, or undefined unless both ends are on loopback. */
function describeTcpSocket(socket) {
  const client = formatLoopback(socket.localAddress, socket.localPort);
  const server = formatLoopback(socket.remoteAddress, socket.remotePort);
  return client && server && join("tcp", client, server, bootId(), networkNamespace());
}

/** Formats an address as Go does, or returns undefined if it is not a loopback address. */
function formatLoopback(address, port) {
  if (address === "::1") return `[::1]:${port}`;
  const ipv4 = /^(?:::ffff:)?(127\.[\d.]+)$/.exec(address)?.[1];
  return ipv4 && `${ipv4}:${port}`;
}

// Only Linux has these files.
const bootId = () => unlessFailed(() => fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
const networkNamespace = () => unlessFailed(() => fs.readlinkSync("/proc/self/ns/net"));

const join = (...fields) => fields.filter((field) => field !== undefined && field !== "").join(" ");

function unlessFailed(read) {
  try {
    return read();
  } catch {
    return undefined;
  }
}

module.exports = { describeSocketFile, describeTcpSocket };
