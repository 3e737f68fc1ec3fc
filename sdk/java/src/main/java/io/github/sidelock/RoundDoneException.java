package io.github.sidelock;

/** Thrown if the requested round has already succeeded, so there is nothing left to do. */
public final class RoundDoneException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public RoundDoneException(String code, String message) {
        super(code, message, null);
    }
}
