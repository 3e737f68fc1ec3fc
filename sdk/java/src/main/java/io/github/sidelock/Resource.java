package io.github.sidelock;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * A lock, several locks that are acquired together, or an election.
 *
 * @param kind "lock" or "election"
 */
record Resource(String kind, List<String> names) {
    /** Returns the fields of a pipelined request. A release names only one lock, which frees them all. */
    Map<String, Object> newRequest(String op, String lease) {
        var fields = new HashMap<String, Object>();
        fields.put("op", op);
        fields.put("kind", kind);
        fields.put("lease", lease);
        if (names.size() == 1 || op.equals("release")) {
            fields.put("name", names.get(0));
        } else {
            fields.put("names", names);
        }
        return fields;
    }

    String pathSegment() {
        return URLEncoder.encode(names.get(0), StandardCharsets.UTF_8);
    }

    @Override
    public String toString() {
        return kind + " " + String.join(",", names);
    }
}
