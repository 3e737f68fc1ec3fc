package io.github.sidelock;

import java.net.InetAddress;
import java.net.URI;

/** An IP address of a sidecar, and the entry of the server list whose name TLS and the Host header use for it. */
record Address(URI url, InetAddress ip) {
    int port() {
        return url.getPort() >= 0 ? url.getPort() : url.getScheme().equals("https") ? 443 : 80;
    }
}
