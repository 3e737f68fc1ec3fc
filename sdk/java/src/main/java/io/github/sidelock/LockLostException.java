package io.github.sidelock;

/** Thrown if a grant is no longer guaranteed. The work must stop, and may have overlapped with the next holder. */
public final class LockLostException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public LockLostException(String code, String message) {
        this(code, message, null);
    }

    /** Creates an exception with a cause, which may be null. */
    public LockLostException(String code, String message, Throwable cause) {
        super(code, message, cause);
    }
}
