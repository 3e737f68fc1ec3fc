package io.github.sidelock;

import java.io.IOException;
import java.net.Inet4Address;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The Sidelock-Socket header, from which a sidecar can tell that no proxy is in between. The sidecar
 * describes its own end of the connection in the same way. Only if the descriptions are equal does it release the locks
 * when the connection is closed. Without the header, they expire.
 */
final class SocketHeader {
    private SocketHeader() {}

    /** Returns the value for a connected socket, or "" unless both ends are on loopback. */
    static String describe(Socket socket) {
        var client = socket.getLocalAddress();
        var server = socket.getInetAddress();
        if (!client.isLoopbackAddress() || !server.isLoopbackAddress()) {
            return "";
        }
        return Stream.of("tcp", format(client, socket.getLocalPort()), format(server, socket.getPort()),
                bootId(), networkNamespace())
            .filter(field -> !field.isEmpty())
            .collect(Collectors.joining(" "));
    }

    /** Formats an address as Go does. The JDK has already converted an IPv4-mapped address to IPv4. */
    private static String format(InetAddress loopback, int port) {
        return (loopback instanceof Inet4Address ? loopback.getHostAddress() : "[::1]") + ":" + port;
    }

    private static String bootId() {
        try {
            return Files.readString(Path.of("/proc/sys/kernel/random/boot_id")).strip();
        } catch (IOException | SecurityException e) {
            return ""; // only Linux has it
        }
    }

    private static String networkNamespace() {
        try {
            return Files.readSymbolicLink(Path.of("/proc/self/ns/net")).toString();
        } catch (IOException | SecurityException e) {
            return ""; // only Linux has it
        }
    }
}
