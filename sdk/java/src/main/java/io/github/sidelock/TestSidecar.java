package io.github.sidelock;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URI;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;

/**
 * A real one-node sidecar for the tests of an application, on free loopback ports and in a temporary directory.
 * It works with any test framework, and is safe for concurrent use.
 *
 * <p>It runs {@code SIDELOCK_BINARY}, or else {@code sidelock} from the PATH. Both the sidecar and its clients ignore
 * all other {@code SIDELOCK_} variables.
 */
public final class TestSidecar implements AutoCloseable {
    private static final long TIMEOUT = 60 * BootClock.SECOND;
    private static final int MAX_TMPDIR_BYTES = 55; // the path of the admin socket must fit in a socket address
    /**
     * Runs a command until standard input is closed, and then deletes the directory $0. Unlike a shutdown hook, this
     * also cleans up after a JVM that was killed.
     */
    private static final String SUPERVISOR_SCRIPT =
        "\"$@\" & trap '' HUP INT TERM; exec 2>/dev/null; read -r _; kill -9 $!; wait; command -p rm -rf \"$0\"";

    private final Path directory;
    private final Process supervisor;
    private final Promise<String> server = new Promise<>(); // yields null if the sidecar exits before it is ready
    private final Promise<Void> exited = new Promise<>();
    private final List<SidelockClient> clients = new CopyOnWriteArrayList<>();
    private volatile String lastLogLine = "no output";

    private TestSidecar(String binary) throws IOException {
        var tmpdir = Path.of(System.getProperty("java.io.tmpdir")).toAbsolutePath();
        boolean fits = tmpdir.toString().getBytes(UTF_8).length <= MAX_TMPDIR_BYTES;
        directory = Files.createTempDirectory(fits ? tmpdir : Path.of("/tmp"), "sidelock-");
        var command = new ProcessBuilder("/bin/sh", "-c", SUPERVISOR_SCRIPT, directory.toString(),
            binary, "serve", "--node=test", "--bootstrap-expect=1", "--cluster-state=new",
            "--data-dir=" + directory, "--api-addr=127.0.0.1:0", "--peer-addr=127.0.0.1:0", "--log-format=json");
        command.environment().keySet().removeIf(name -> name.startsWith("SIDELOCK_"));
        try {
            supervisor = command.redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
        } catch (IOException e) {
            Files.delete(directory);
            throw e;
        }
        Notifier.newDaemon("sidelock-test-sidecar", this::watchProcess).start();
    }

    /**
     * Starts a sidecar, and waits until it is ready.
     *
     * @throws UnavailableException if the program is missing, fails, or is not ready within a minute
     */
    public static TestSidecar start() {
        var binary = System.getenv().getOrDefault("SIDELOCK_BINARY", "");
        return start(binary.isBlank() ? "sidelock" : binary);
    }

    static TestSidecar start(String binary) {
        try {
            var sidecar = new TestSidecar(binary);
            if (!sidecar.server.awaitUninterruptibly(TIMEOUT) || sidecar.server() == null) {
                sidecar.close();
                throw new IOException(sidecar.lastLogLine);
            }
            return sidecar;
        } catch (IOException e) {
            throw new UnavailableException("unavailable", "failed to start " + binary + ": " + e.getMessage()
                + "; put sidelock on the PATH, or set SIDELOCK_BINARY", e);
        }
    }

    /** Reads the address from the log. It keeps reading, so that the pipe never fills up. */
    private void watchProcess() {
        try (var log = supervisor.errorReader(UTF_8)) {
            for (String line; (line = log.readLine()) != null; ) {
                lastLogLine = line;
                if (line.contains("\"msg\":\"ready\"")) {
                    server.complete("http://127.0.0.1:" + URI.create(Message.parseLine(line).string("api")).getPort());
                }
            }
            server.complete(null);
            supervisor.waitFor();
        } catch (IOException | InterruptedException e) {
            lastLogLine = e.toString();
        } finally {
            server.complete(null);
            exited.complete(null);
        }
    }

    /** Returns the URL of the sidecar's API. */
    public String server() {
        return server.peek();
    }

    /** Returns a new client, which is closed with the sidecar. */
    public SidelockClient client() {
        return client(builder -> {});
    }

    /** Like {@link #client()}, but first passes the client's builder to {@code configure}. */
    public SidelockClient client(Consumer<SidelockClient.Builder> configure) {
        var builder = new SidelockClient.Builder(Map.of()).server(server());
        configure.accept(builder);
        var client = builder.build();
        clients.add(client);
        return client;
    }

    /**
     * Takes away one grant, with the code {@code force_released}, and returns once its client has seen the loss. The
     * {@link Grant#onLost} callbacks may still be running. The lock is free once the grant is closed or has expired.
     *
     * @throws LockLostException if the grant is already lost or released
     * @throws UnavailableException if the grant is not from this sidecar, or is not lost within a minute
     */
    public void lose(Grant grant) {
        grant.check();
        var failure = new Promise<IOException>();
        // The loss may interrupt the calling thread, which would close its channel.
        Notifier.CALLBACKS.execute(() -> {
            try {
                forceRelease(grant.hold);
                failure.complete(null);
            } catch (IOException e) {
                failure.complete(e);
            }
        });
        if (failure.awaitUninterruptibly(TIMEOUT) && failure.peek() == null) {
            grant.hold.signal.ended.awaitUninterruptibly(TIMEOUT);
        }
        if (!grant.wasLost()) {
            throw new UnavailableException("unavailable",
                "failed to take away " + grant + "; check that it is held through this sidecar", failure.peek());
        }
    }

    private void forceRelease(Hold hold) throws IOException {
        var body = Json.encode(Map.of("message", "revoked by a test"));
        var request = "DELETE " + hold.resource.path() + "/holders/"
            + hold.token + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json\r\n"
            + "Content-Length: " + body.length() + "\r\n\r\n" + body;
        try (var admin = SocketChannel.open(UnixDomainSocketAddress.of(directory.resolve("admin.sock")))) {
            Channels.newOutputStream(admin).write(request.getBytes(UTF_8));
            var response = new String(Channels.newInputStream(admin).readAllBytes(), UTF_8);
            if (!response.startsWith("HTTP/1.1 2")) {
                throw new IOException(response);
            }
        }
    }

    /** Closes the clients, stops the sidecar and deletes its data. */
    @Override
    public void close() {
        try (var input = supervisor.getOutputStream()) {
            clients.forEach(SidelockClient::closeAndStopRenewals);
        } catch (IOException e) {
            // The supervisor has already exited.
        }
        exited.awaitUninterruptibly(TIMEOUT);
    }
}
