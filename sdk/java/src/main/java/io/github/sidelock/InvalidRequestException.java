package io.github.sidelock;

/** Thrown if a name, an option or the configuration is invalid. Retrying does not help. */
public final class InvalidRequestException extends SidelockException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with the given {@link #code}. */
    public InvalidRequestException(String code, String message) {
        this(code, message, null);
    }

    /** Creates an exception with a cause, which may be null. */
    public InvalidRequestException(String code, String message, Throwable cause) {
        super(code, message, cause);
    }
}
