"use strict";

const { now } = require("./clock.js");
const { OutcomeUnknownError, UnavailableError, errorFromProblem, isRetryable } = require("./errors.js");

const RELEASE_TIMEOUT_MS = 5000;
const CLEANUP_TIMEOUT_MS = 1000; // for a lock that is lost, or that the caller never got
const CANCEL_AFTER_MS = 1000;
// Cluster time stops while there is no Raft leader, so a lease can outlast any outage. Waiting for it to expire is
// therefore no alternative to retrying.
const MAX_OUTAGE_MS = 3_600_000;
const MAX_BACKGROUND_CLEANUPS = 1000; // during an outage, every acquire may fail

/** The last phase of a hold. It retries the release until the cluster responds, if necessary in the background. */
class Release {
  /**
   * Settles when the caller need not wait any longer. It rejects if the cluster has not confirmed the release. A loss
   * is reported through the hold instead.
   */
  settled;
  inBackground = false;
  lastProblem;

  #session;
  #hold;
  #params;
  #wasOverdue; // only the cluster can tell whether the lock was held until the work stopped
  #timeout;
  #startedAt = now();
  #elapsed = 0; // excludes pauses of the process
  #attempts = 0;
  #canceled = false;
  #warned = false;
  #resolve;
  #reject;

  constructor(session, hold, params) {
    this.#session = session;
    this.#hold = hold;
    this.#params = { ...params, loss_reason: hold.lostError?.reason };
    this.#wasOverdue = hold.isOverdue;
    if (params.not_started || hold.lostError) this.#timeout = CLEANUP_TIMEOUT_MS;
    else if (this.#hasExitCode && !this.#wasOverdue) this.#timeout = MAX_OUTAGE_MS;
    else this.#timeout = RELEASE_TIMEOUT_MS;
    this.settled = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  get #hasExitCode() {
    return this.#params.exit_code !== undefined;
  }

  start() {
    // A program that releases many locks one after another during an outage should not wait for each of them.
    const { releaseTimedOutAt, progressAt } = this.#session;
    const inOutage = releaseTimedOutAt > progressAt && now() - releaseTimedOutAt < RELEASE_TIMEOUT_MS;
    if (inOutage && !this.#hasExitCode && !this.#wasOverdue) this.#timeout = 0;
    this.#hold.send();
  }

  /** Returns the parameters for another attempt. */
  prepare() {
    this.#attempts++;
    return this.#params;
  }

  finish(releasedOn) {
    if (this.inBackground) this.#session.backgroundCount--;
    this.#hold.discard(releasedOn);
    this.#resolve();
  }

  /** Handles the response to an attempt, and returns whether it is final. */
  handleResponse(request, response) {
    const { status, reason } = response;
    if (status >= 400 && (isRetryable(response) || status === 401 || status === 403)) {
      this.lastProblem = response;
      return false;
    }
    this.#session.progressAt = now();
    if (status === 409 || status === 410) {
      if (!this.#isOwnDoing(reason)) this.#reportLoss(reason ?? "expired", response.message);
    } else if (status >= 400) {
      this.#reject(errorFromProblem(this.#hold.label, response));
    }
    this.finish(status < 400 ? request.pipeline : undefined);
    return true;
  }

  /** Handles a loss that the sidecar may have reported before the work stopped, while the event loop was busy. */
  handleLostEvent(reason, message) {
    if (reason === "released" || this.#isOwnDoing(reason)) return;
    if (reason === "force_released" || reason === "transferred" || this.#wasOverdue) this.#reportLoss(reason, message);
  }

  tick({ time, runTime }) {
    const hold = this.#hold;
    this.#elapsed += runTime;
    // Canceling the hold also frees the lock, but would record a round as lost.
    if (!this.#canceled && !this.#hasExitCode && this.#elapsed > CANCEL_AFTER_MS) {
      this.#canceled = true;
      hold.cancelRequests();
    }
    if (!this.#warned && this.#timeout === MAX_OUTAGE_MS && this.#elapsed > CANCEL_AFTER_MS) {
      this.#warned = true;
      this.#session.warn(`${hold.label}: failed to report the result of round ${hold.round}; retrying`);
    }
    if (this.#timeout === MAX_OUTAGE_MS && time >= this.#session.closeDeadline) this.#timeout = RELEASE_TIMEOUT_MS;
    const triesEachAddress = this.#timeout === RELEASE_TIMEOUT_MS && time < this.#session.closeDeadline;
    const extraTime = triesEachAddress && !this.inBackground ? this.#session.failoverTime(this.#startedAt) : 0;
    if (!this.inBackground && this.#elapsed > this.#timeout + extraTime) this.#continueInBackground();
    else if (this.#elapsed > MAX_OUTAGE_MS + hold.ttl) this.finish();
  }

  /** Reports whether the lease has ended because of an earlier step of this release. */
  #isOwnDoing(reason) {
    const isRepeat = this.#attempts > 1;
    if (reason === "released") return isRepeat;
    return reason === "disconnected" && (this.#canceled || isRepeat) && !this.#wasOverdue && !this.#hasExitCode;
  }

  #reportLoss(reason, detail) {
    if (!this.#params.not_started && !this.inBackground) this.#hold.lose(reason, detail);
  }

  #continueInBackground() {
    const session = this.#session;
    const { label, round } = this.#hold;
    const detail = this.lastProblem?.detail ?? "no response";
    if (this.#wasOverdue) this.#reportLoss("deadline", "no renewal was confirmed before the work stopped");
    if (this.#hasExitCode) {
      const message = `${label}: the result of round ${round} may not have been recorded: ${detail}`;
      this.#reject(new OutcomeUnknownError(message, { code: "outcome_unknown" }));
    } else {
      const message = `${label}: failed to release, retrying in the background: ${detail}`;
      this.#reject(new UnavailableError(message, { code: this.lastProblem?.code ?? "unreachable" }));
    }
    if (this.#timeout === RELEASE_TIMEOUT_MS) session.releaseTimedOutAt = now();
    this.inBackground = true;
    session.backgroundCount++;
    session.updateRef();
    if (this.#params.not_started && session.backgroundCount > MAX_BACKGROUND_CLEANUPS) this.finish();
  }
}

module.exports = { Release };
