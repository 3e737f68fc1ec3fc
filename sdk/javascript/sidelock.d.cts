export interface Options {
  /** Seconds to wait while the lock is held by others. Default: wait indefinitely. */
  wait?: number;
  /** Seconds for which the lock remains held after this machine fails. Default: 15. */
  ttl?: number;
  /** Seconds to wait for an unresponsive sidecar. Default: 5. */
  patience?: number;
  /** The sidecar's URL or unix:///path. Default: $SIDELOCK_SERVER, or http://localhost:5625. */
  server?: string;
  /** The API key. Default: $SIDELOCK_API_KEY, or the contents of the file named by $SIDELOCK_API_KEY_FILE. */
  apiKey?: string;
  /** Cancels the wait. Once the callback has started, aborting it also aborts the callback's signal. */
  signal?: AbortSignal;
  /** Identifies one run of a periodic job, such as "2026-12-22". If it is already done, the call rejects with Held. */
  round?: string;
  /** Maximum number of attempts for the round. Default: 1. */
  max_attempts?: number;
  /** Additional HTTP API parameters, such as limit or owner. */
  [parameter: string]: unknown;
}

/**
 * A callback that runs while the lock is held.
 *
 * @param signal Aborted before anyone else can acquire the lock. It is also aborted when the callback finishes, so
 *     read the whole body of a fetch response before returning.
 * @param token The fencing token. Send it with every write.
 * @param saved The value stored with the lock.
 */
export type Work<T> = (signal: AbortSignal, token: number, saved: Saved) => T | Promise<T>;

/** A value of up to 32 KiB that outlives the lock, so that the next holder can resume from a checkpoint. */
export interface Saved {
  /** Returns the value saved by the current or an earlier holder, or undefined if there is none. */
  load(): Promise<Buffer | undefined>;
  /**
   * Replaces the value, or deletes it if data is undefined. Rejects with Lost if the lock is lost. Nothing is
   * written after the loss. If an earlier attempt got no response and may have succeeded, the error message says so.
   */
  save(data?: string | Uint8Array): Promise<void>;
}

/**
 * Acquires a lock, calls work, releases the lock, and returns the result of work.
 *
 * Rejects with Held or Unavailable if the lock was not acquired, and with Lost if it was lost before the work
 * finished.
 */
export function withLock<T>(name: string, work: Work<T>, options?: Options): Promise<T>;

/**
 * Calls work when this process becomes the leader, and campaigns again whenever leadership is lost. Returns the
 * result of work. Set the value option, for example to this process's address, to publish it to other clients.
 */
export function onLeading<T>(
  name: string, work: Work<T>, options?: Options & { value?: string },
): Promise<T>;

/** The lock did not become available in time, or the round has already finished. */
export class Held extends Error {
  /** The API error code: "lock_held", "wait_timeout", "round_done" or "round_failed". */
  readonly code: string;
}
/** The lock was lost before the work finished. The work may be incomplete. */
export class Lost extends Error {}
/**
 * No sidecar responded, or the cluster has no quorum. If the lock was granted but the response never arrived, the
 * grant expires on its own.
 */
export class Unavailable extends Error {}
