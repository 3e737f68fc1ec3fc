package io.github.sidelock;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Pattern;
import javax.net.ssl.SSLSocket;

/** A TCP proxy in front of the sidecar that records requests and can drop or delay them. */
final class Relay implements AutoCloseable {
    private final ServerSocket listener;
    private final List<Socket> clients = new CopyOnWriteArrayList<>();
    private final StringBuffer requests = new StringBuffer();
    private volatile List<Socket> silenced = List.of();
    volatile boolean dropRequests;
    /** Requests are forwarded only once this future is complete. */
    volatile CompletableFuture<Void> gate = CompletableFuture.completedFuture(null);

    Relay(Endpoint sidecar) throws IOException {
        this(sidecar, new ServerSocket(0, 50, InetAddress.getLoopbackAddress()));
    }

    Relay(Endpoint sidecar, ServerSocket listener) {
        this.listener = listener;
        Notifier.newDaemon("relay", () -> {
            try {
                while (true) {
                    var client = listener.accept();
                    clients.add(client);
                    Notifier.newDaemon("relay", () -> forward(client, sidecar)).start();
                }
            } catch (IOException e) {
                // The relay is closed.
            }
        }).start();
    }

    String address() {
        return "127.0.0.1:" + listener.getLocalPort();
    }

    int connectionCount() {
        return clients.size();
    }

    /** Drops the requests on the connections that are open now, but not on later ones. */
    void silenceOpenConnections() {
        silenced = List.copyOf(clients);
    }

    boolean hasSeen(String regex) {
        return Pattern.compile(regex).matcher(requests.toString()).find();
    }

    String lastLease() {
        return Pattern.compile("\"lease\":\"([^\"]+)").matcher(requests.toString()).results()
            .reduce((first, second) -> second).orElseThrow().group(1);
    }

    /** Sends an event on the first connection, as if it came from the sidecar. */
    void inject(Map<String, Object> event) throws IOException {
        var line = Json.encode(event) + "\n";
        var chunk = Integer.toHexString(line.length()) + "\r\n" + line + "\r\n";
        clients.get(0).getOutputStream().write(chunk.getBytes(StandardCharsets.US_ASCII));
    }

    private void forward(Socket client, Endpoint sidecar) {
        try (client) {
            if (client instanceof SSLSocket tls) {
                tls.startHandshake(); // before the dial, because the sidecar closes a connection that stays silent
            }
            var target = sidecar.resolve(true).get(0);
            var upstream = new Socket(target.ip(), Address.portOf(target.url()));
            Notifier.newDaemon("relay", () -> copy(upstream, client, false)).start();
            copy(client, upstream, true);
        } catch (IOException e) {
            // The client sees its connection close.
        }
    }

    private void copy(Socket from, Socket to, boolean isRequest) {
        try (from; to) {
            var data = new byte[8192];
            for (int n; (n = from.getInputStream().read(data)) > 0; ) {
                if (isRequest) {
                    requests.append(new String(data, 0, n, StandardCharsets.ISO_8859_1));
                    gate.join();
                }
                if (!isRequest || !dropRequests && !silenced.contains(from)) {
                    to.getOutputStream().write(data, 0, n);
                }
            }
        } catch (IOException e) {
            // One side has closed the connection.
        }
    }

    @Override
    public void close() throws IOException {
        gate.complete(null);
        listener.close();
        for (var client : clients) {
            client.close();
        }
    }
}
