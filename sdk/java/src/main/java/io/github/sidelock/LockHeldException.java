package io.github.sidelock;

/** Thrown if another client still held the lock or the leadership when the wait timed out. */
public final class LockHeldException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public LockHeldException(String code, String message) {
        super(code, message, null);
    }
}
