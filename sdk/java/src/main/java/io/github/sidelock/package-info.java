/**
 * Locks, semaphores and leader election through a sidelock sidecar. Start with
 * {@link io.github.sidelock.SidelockClient}.
 */
package io.github.sidelock;
