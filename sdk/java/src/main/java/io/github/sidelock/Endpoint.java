package io.github.sidelock;

import java.io.IOException;
import java.net.InetAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/** The address and credentials of a sidecar. It is safe for concurrent use. */
final class Endpoint {
    private static final Pattern HOST_PORT = Pattern.compile("(\\[[0-9A-Fa-f:.]+\\]|[\\w.-]+):\\d+");
    private static final Pattern IPV4_LOOPBACK = Pattern.compile("127(\\.(25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)){3}");

    final URI url;
    /** Null unless the URL starts with https. */
    final TlsConfig tls;

    private final String apiKey;
    private final Path apiKeyFile;
    private volatile List<InetAddress> addresses = List.of();
    private volatile InetAddress lastFailed;

    /** All parameters but {@code server} may be null. A TLS configuration implies https. */
    Endpoint(String server, String apiKey, Path apiKeyFile, TlsConfig tls) {
        url = parseUrl(server, tls != null);
        boolean isHttps = url.getScheme().equals("https");
        if (tls != null && !isHttps) {
            throw new InvalidRequestException("invalid_config",
                "a CA, client certificate or SSLContext requires an https:// URL, but the server is " + server, null);
        }
        this.apiKey = apiKey;
        this.apiKeyFile = apiKeyFile;
        try {
            readApiKey();
            this.tls = tls == null && isHttps
                ? new TlsConfig(SSLContext.getDefault(), TrustedCertificates.ofJvm()) : tls;
        } catch (IOException | GeneralSecurityException e) {
            throw new InvalidRequestException("invalid_config", "failed to load the API key or trust store: " + e, e);
        }
    }

    private static URI parseUrl(String server, boolean useTls) {
        if (server.contains("@")) { // errors quote the URL, so it must have no secret
            throw new InvalidRequestException("invalid_config",
                "server address must not contain credentials; set an API key instead", null);
        }
        try {
            var url = new URI(addScheme(server, useTls).replaceAll("/+$", ""));
            if (url.getHost() != null && url.getPort() <= 65535
                    && ("http".equals(url.getScheme()) || "https".equals(url.getScheme()))) {
                return url;
            }
        } catch (URISyntaxException e) {
            // The message below says what is expected.
        }
        throw new InvalidRequestException("invalid_config",
            "server address " + server + " is not supported; use http://HOST:PORT or https://HOST:PORT", null);
    }

    /** Turns HOST:PORT into a URL. It assumes http:// only on loopback, where the API key stays on this machine. */
    private static String addScheme(String server, boolean useTls) {
        var match = HOST_PORT.matcher(server);
        if (!match.matches()) {
            return server;
        }
        if (!useTls && !isLoopback(match.group(1))) {
            throw new InvalidRequestException("invalid_config",
                "server address " + server + " has no scheme; a remote host requires http:// or https://", null);
        }
        return (useTls ? "https://" : "http://") + server;
    }

    /** Reports whether the host is "localhost" or a loopback address. It does not resolve names. */
    private static boolean isLoopback(String host) {
        if (!host.contains(":")) {
            return host.equals("localhost") || IPV4_LOOPBACK.matcher(host).matches();
        }
        try {
            return InetAddress.getByName(host).isLoopbackAddress();
        } catch (UnknownHostException e) {
            return false;
        }
    }

    int port() {
        return url.getPort() >= 0 ? url.getPort() : tls != null ? 443 : 80;
    }

    /** Returns the API key, or "". The key file is read every time, because the key may have been rotated. */
    String readApiKey() throws IOException {
        var key = (apiKey != null ? apiKey : apiKeyFile != null ? Files.readString(apiKeyFile) : "").strip();
        if (key.chars().anyMatch(Character::isISOControl)) {
            throw new IOException("the API key must be a single line");
        }
        return key;
    }

    /**
     * Returns the addresses to try, starting after the one that failed last. The previous addresses are used if
     * {@code preferCached} is set or the lookup fails, so that an outage of DNS does not cost any locks.
     */
    List<InetAddress> resolve(boolean preferCached) throws UnknownHostException {
        if (!preferCached || addresses.isEmpty()) {
            try {
                addresses = List.of(InetAddress.getAllByName(url.getHost()));
            } catch (UnknownHostException e) {
                if (addresses.isEmpty()) {
                    throw e;
                }
            }
        }
        var ordered = new ArrayList<>(addresses);
        Collections.rotate(ordered, -(ordered.indexOf(lastFailed) + 1));
        return ordered;
    }

    /** Makes the next connection try the other addresses first. */
    void avoid(InetAddress address) {
        if (address != null) {
            lastFailed = address;
        }
    }

    /** Reports whether a new connection might reach a different sidecar. */
    boolean hasAlternatives() {
        var all = addresses;
        return all.stream().anyMatch(address -> !address.isLoopbackAddress())
            || all.stream().filter(address -> address.getAddress().length == 4).count() > 1;
    }
}
