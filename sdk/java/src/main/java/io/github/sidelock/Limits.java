package io.github.sidelock;

import java.nio.charset.StandardCharsets;
import java.util.Map;

/**
 * The sidecar's limits on an acquire. The client checks them itself, because the response to an oversized line of a
 * pipeline has no request ID. Each method throws {@link InvalidRequestException} for invalid input.
 */
final class Limits {
    private static final int MAX_OWNER_BYTES = 256;
    private static final int MAX_CANDIDATE_VALUE_BYTES = 1 << 10;
    private static final int MAX_ROUND_BYTES = 128;
    private static final int MAX_JOB_BYTES = 64;
    private static final int MAX_METADATA_KEYS = 64;
    private static final int MAX_METADATA_BYTES = 4 << 10;
    private static final int MAX_LINE_BYTES = 16 << 10;
    private static final int LINE_OVERHEAD_BYTES = 64; // the request ID and the wait, which are added later

    private Limits() {}

    static String checkOwner(String owner) {
        return checkText("owner", owner, MAX_OWNER_BYTES);
    }

    static String checkCandidateValue(String value) {
        return checkText("value", value, MAX_CANDIDATE_VALUE_BYTES);
    }

    static String checkRound(String round) {
        return checkText("round", round, MAX_ROUND_BYTES);
    }

    static String checkJob(String job) {
        return checkText("job", job, MAX_JOB_BYTES);
    }

    static Map<String, String> checkMetadata(Map<String, String> metadata) {
        if (metadata.size() > MAX_METADATA_KEYS) {
            throw new InvalidRequestException("invalid_request", "metadata",
                "metadata must have at most " + MAX_METADATA_KEYS + " keys, not " + metadata.size(), null);
        }
        long size = 0;
        for (var entry : metadata.entrySet()) {
            size += countBytes("metadata", entry.getKey()) + countBytes("metadata", entry.getValue());
        }
        checkSize("metadata", size, MAX_METADATA_BYTES);
        return metadata;
    }

    static void checkLine(Map<String, Object> fields) {
        long size = Json.encode(fields).getBytes(StandardCharsets.UTF_8).length + LINE_OVERHEAD_BYTES;
        checkSize("", size, MAX_LINE_BYTES);
    }

    private static String checkText(String parameter, String text, int limit) {
        checkSize(parameter, countBytes(parameter, text), limit);
        return text;
    }

    private static void checkSize(String parameter, long size, int limit) {
        if (size > limit) {
            var subject = parameter.isEmpty() ? "the encoded request" : parameter;
            throw new InvalidRequestException("invalid_request", parameter,
                subject + " must be at most " + limit + " bytes, not " + size, null);
        }
    }

    /** Also rejects an unpaired surrogate, which the JDK would silently encode as "?". */
    private static long countBytes(String parameter, String text) {
        LockOptions.require(StandardCharsets.UTF_8.newEncoder().canEncode(text), parameter,
            parameter + " contains an unpaired surrogate");
        return text.getBytes(StandardCharsets.UTF_8).length;
    }
}
