package io.github.sidelock;

/** Thrown if the requested round has failed and has no attempts left. */
public final class RoundFailedException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public RoundFailedException(String code, String message) {
        super(code, message, null);
    }
}
