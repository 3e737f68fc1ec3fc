package io.github.sidelock;

/** Thrown if a write may or may not have taken effect, because its response never arrived. */
public final class OutcomeUnknownException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public OutcomeUnknownException(String code, String message) {
        this(code, message, null);
    }

    /** Creates an exception with a cause, which may be null. */
    public OutcomeUnknownException(String code, String message, Throwable cause) {
        super(code, message, cause);
    }
}
