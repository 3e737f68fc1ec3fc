export interface Options {
  /** Seconds to wait while the lock is held by others. Default: wait indefinitely. */
  wait?: number;
  /** Seconds for which the lock remains held after this machine fails. Default: 15. */
  ttl?: number;
  /** Seconds to wait for an unresponsive sidecar. Default: 5. */
  patience?: number;
  /** The sidecar's URL or unix:///path. Default: $SIDELOCK_SERVER, or http://localhost:5625. */
  server?: string;
  /** Default: $SIDELOCK_API_KEY, or the contents of the file named by $SIDELOCK_API_KEY_FILE. */
  apiKey?: string;
  /** Cancels the wait. Once the work has started, it aborts the signal passed to the work. */
  signal?: AbortSignal;
  /** Names one run of a periodic job, such as "2026-12-22". Rejects with Held if that run is already done. */
  round?: string;
  /** Maximum number of attempts for the round. Default: 1. */
  attempts?: number;
  /** Additional HTTP API parameters, such as limit or owner. */
  [parameter: string]: unknown;
}

/**
 * signal is aborted before anyone else can acquire the lock, which includes when the work returns, so read the whole
 * body of a fetch response first. Send the fencing token with each write.
 */
export type Work<T> = (signal: AbortSignal, token: number, saved: Saved) => T | Promise<T>;

/** A value of up to 32 KiB that outlives the lock, so that the next holder can resume from a checkpoint. */
export interface Saved {
  /** Returns the value saved by a holder of this resource, if any. */
  load(): Promise<Buffer | undefined>;
  /**
   * Replaces the value, or deletes it if data is undefined. Rejects with Lost if the lock is lost. Nothing is
   * written after the loss, but an attempt whose response was lost may have succeeded before it, in which case the
   * error message mentions that.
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
 * result of work. The value option, such as the leader's address, is visible to other clients.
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
/** No sidecar responded, or there is no quorum. Any undelivered grant expires on its own. */
export class Unavailable extends Error {}
