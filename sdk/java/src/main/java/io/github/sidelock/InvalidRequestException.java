package io.github.sidelock;

/** Thrown if a name, an option or the configuration is invalid. Retrying does not help. */
public final class InvalidRequestException extends SidelockException {
    private static final long serialVersionUID = 1;

    private final String param;

    /** Creates an exception with the given {@link #code}. */
    public InvalidRequestException(String code, String message) {
        this(code, message, null);
    }

    /** Creates an exception with a cause, which may be null. */
    public InvalidRequestException(String code, String message, Throwable cause) {
        this(code, "", message, cause);
    }

    /** Creates an exception with the given {@link #param} and a cause, which may be null. */
    public InvalidRequestException(String code, String param, String message, Throwable cause) {
        super(code, message, cause);
        this.param = param;
    }

    /**
     * Returns the invalid parameter, or an empty string if there is no single one. It is spelled as in the HTTP API,
     * such as {@code max_hold}.
     */
    public String param() {
        return param;
    }
}
