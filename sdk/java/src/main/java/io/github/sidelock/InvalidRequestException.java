package io.github.sidelock;

/** Thrown if a name, an option or the configuration is invalid. Retrying does not help. */
public final class InvalidRequestException extends SidelockException {
    private static final long serialVersionUID = 1;

    InvalidRequestException(String code, String message, Throwable cause) {
        super(code, message, cause);
    }
}
