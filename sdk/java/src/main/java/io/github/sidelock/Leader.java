package io.github.sidelock;

import java.util.Map;

/**
 * The leader of an election at the time it was read.
 *
 * @param owner the leader's name
 * @param value the value that the leader published, such as its address
 * @param token the fencing token of the leadership
 * @param metadata the leader's metadata
 */
public record Leader(String owner, String value, long token, Map<String, String> metadata) {}
