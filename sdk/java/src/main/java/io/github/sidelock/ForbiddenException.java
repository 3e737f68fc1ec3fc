package io.github.sidelock;

/** Thrown if the API key is missing or unknown, or does not permit the request. */
public final class ForbiddenException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public ForbiddenException(String code, String message) {
        super(code, message, null);
    }
}
