import type { Client, ClientOptions, Grant } from "./index.js";

/** A real one-node cluster on free loopback ports, with its data in a temporary directory. */
export interface Sidecar {
  /** The URL of the API, for example for $SIDELOCK_SERVER of a child process. */
  readonly server: string;
  /** Returns a new client of this sidecar. It ignores the SIDELOCK_* environment variables. */
  client(options?: Omit<ClientOptions, "server">): Client;
  /**
   * Revokes this grant and no other, and resolves once its client has reported the loss, with the reason
   * "force_released". The lock becomes free when the grant is released. Rejects with LockLostError if the grant has
   * already ended.
   */
  lose(grant: Grant): Promise<void>;
  /** Closes the clients, stops the sidecar and deletes its data. */
  close(): Promise<void>;
  /** Calls close, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Starts $SIDELOCK_BINARY, or else sidelock from the PATH, and waits until it is ready. Rejects with UnavailableError
 * if that fails or takes more than 60 s. Pass the context of a node:test test to close the sidecar after that test.
 * The sidecar never outlives this process.
 */
export function startSidecar(t?: { after(hook: () => Promise<void>): void }): Promise<Sidecar>;
