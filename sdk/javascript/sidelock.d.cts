export interface Options {
  /** Seconds to wait while others have the lock. Without it, as long as it takes. */
  wait?: number;
  /** Seconds for which the lock stays taken after this machine has failed. Default: 15. */
  ttl?: number;
  /** Seconds to wait for a sidecar that does not answer. Default: 5. */
  patience?: number;
  /** Address of the sidecar, also unix:///path. Default: the variable SIDELOCK_SERVER, or http://localhost:5625. */
  server?: string;
  /** Default: the variable SIDELOCK_API_KEY, or the file in SIDELOCK_API_KEY_FILE. */
  apiKey?: string;
  /** Ends the wait. During the work, it aborts the signal that the work has. */
  signal?: AbortSignal;
  /** A run of a regular job, such as "2026-12-22". Rejects with Held if others have done it. */
  round?: string;
  /** How often the round may run until it is done. Default: 1. */
  attempts?: number;
  /** Further parameters of the HTTP API, such as limit or owner. */
  [parameter: string]: unknown;
}

/**
 * signal is aborted before others can have the lock, and so at the end of the work. Read the whole
 * answer of a fetch before. Send the fencing token with each write.
 */
export type Work<T> = (signal: AbortSignal, token: number, saved: Saved) => T | Promise<T>;

/** Up to 32 KiB that stay when the lock is released. So the next holder can go on where this one stops. */
export interface Saved {
  /** Returns what a holder of this name has saved, if anything. */
  load(): Promise<Buffer | undefined>;
  /**
   * Replaces that, or deletes it if data is undefined. If the lock is lost, it rejects with Lost. Nothing is written
   * after the loss, but an attempt whose response was lost may have succeeded before it. The error message says so.
   */
  save(data?: string | Uint8Array): Promise<void>;
}

/**
 * Waits for a lock, calls work, releases the lock, and returns what work has returned.
 *
 * Rejects with Held or Unavailable if it did not get the lock, and with Lost if the lock was lost
 * before the end of the work.
 */
export function withLock<T>(name: string, work: Work<T>, options?: Options): Promise<T>;

/**
 * Calls work when this process leads, and again after each loss. Returns what work has returned.
 * Others see the option value, such as the address of the leader.
 */
export function onLeading<T>(
  name: string, work: Work<T>, options?: Options & { value?: string },
): Promise<T>;

/** Others have the lock, and it was not free in time. Or the round is over. */
export class Held extends Error {
  /** Of the HTTP API: "lock_held", "wait_timeout", "round_done" or "round_failed". */
  readonly code: string;
}
/** The lock was lost before the end of the work, which may be half done. */
export class Lost extends Error {}
/** No sidecar answered, or there is no quorum. A grant that arrived unnoticed expires by itself. */
export class Unavailable extends Error {}
