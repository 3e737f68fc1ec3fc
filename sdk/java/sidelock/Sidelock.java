package sidelock;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.net.ConnectException;
import java.net.HttpURLConnection;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/**
 * A lock or election leadership held through a sidelock sidecar. This is a single file with no
 * dependencies, for Java 17 or later.
 *
 * <pre>{@code
 * try (var lock = Sidelock.lock("payments")) { // blocks until the lock is acquired
 *     charge(order, lock.token());
 * }
 * }</pre>
 *
 * <p>The sidecar renews the lock until {@link #close} is called, even while this process is busy. If
 * the lock is lost, the thread that acquired it is interrupted before anyone else can acquire the lock,
 * and {@code close} throws {@link Lost}.
 *
 * <p>The client is configured through environment variables:
 *
 * <ul>
 *   <li>{@code SIDELOCK_SERVER}: the sidecar's URL, by default {@code http://localhost:5625}. Unix
 *       sockets are not supported.
 *   <li>{@code SIDELOCK_API_KEY}: the API key.
 *   <li>{@code SIDELOCK_API_KEY_FILE}: a file that contains the API key, used if
 *       {@code SIDELOCK_API_KEY} is not set.
 *   <li>{@code SIDELOCK_API_CA}: the CA certificate file for an {@code https://} URL.
 * </ul>
 */
public final class Sidelock implements AutoCloseable {
    /** Thrown if the lock did not become available in time, or the round has already finished. */
    public static final class Held extends RuntimeException {
        /** The API error code: "lock_held", "wait_timeout", "round_done" or "round_failed". */
        public final String code;

        Held(String message, String code) {
            super(message);
            this.code = code;
        }
    }

    /** Thrown if the lock was lost before it was closed. The work may be incomplete. */
    public static final class Lost extends RuntimeException {
        Lost(String message) { super(message); }
    }

    /**
     * Thrown if no sidecar responded, or the cluster has no quorum. If the lock was granted but the
     * response never arrived, the grant expires on its own.
     */
    public static final class Unavailable extends RuntimeException {
        Unavailable(String message) { super(message); }
    }

    /** Acquires a lock, waiting indefinitely. */
    public static Sidelock lock(String name) throws InterruptedException {
        return lock(name, Map.of());
    }

    /**
     * Acquires a lock with the given HTTP API parameters, for example
     * {@code Map.of("wait", Duration.ofSeconds(5))}. If you pass {@code round}, which identifies one run of a
     * periodic job, call {@link #done} when the work is complete.
     *
     * @throws Held if the lock is still held when the wait times out, or the round has already
     *     finished
     * @throws Unavailable if the sidecar or the cluster is unavailable for 5 seconds
     * @throws IllegalArgumentException if a parameter or the API key is invalid
     */
    public static Sidelock lock(String name, Map<String, ?> parameters)
            throws InterruptedException {
        return new Sidelock("lock", name, parameters).acquire();
    }

    /**
     * Blocks until this process is the leader of an election. Pass a {@code value} parameter, such as
     * this process's address, to publish it to other clients. Throws the same exceptions as
     * {@link #lock(String, Map)}.
     */
    public static Sidelock lead(String election, Map<String, ?> parameters)
            throws InterruptedException {
        return new Sidelock("election", election, parameters).acquire();
    }

    // All times and durations are in seconds.
    private static final double POLL_INTERVAL = 0.2; // time between deadline checks, and between retries
    private static final double PAUSE_THRESHOLD = 1; // a longer gap between checks is a process pause
    private static final double PAUSE_GRACE_PERIOD = 0.5; // time allowed for a keepalive after a pause
    private static final double UNAVAILABLE_TIMEOUT = 5; // time allowed for an unresponsive sidecar

    /** For each unavailable server, when its outage started and when it was last observed. */
    private static final Map<URI, double[]> outages = new ConcurrentHashMap<>();

    private final URI server;
    private final String name;
    private final String label;
    private final String resourceFields; // the JSON fields that identify the resource
    private final Map<String, ?> parameters;
    private final Thread worker = Thread.currentThread();
    private final double waitDeadline;

    private volatile String lease = UUID.randomUUID().toString(); // makes requests idempotent
    private volatile long token;
    private volatile long version; // last known version of the saved value; 0 if none
    private volatile double ttl = 15;
    private volatile double validUntil; // the lock is guaranteed until this time
    private volatile String lostReason; // null unless the lock was lost
    private volatile int releaseStatus; // status of the release response; 0 if none yet
    private volatile boolean closed; // close was called
    private volatile int exitCode = 1; // reported as the outcome of a round
    private volatile String releaseFields = ",\"not_started\":true"; // the outcome of the work

    // These fields are confined to the acquiring thread until it starts the monitor thread.
    private InetAddress[] addresses;
    private Pipeline pipeline; // null while disconnected
    private boolean queued;
    private boolean held; // the lock has been acquired
    private double lastProgress = now(); // when a sidecar last made progress on this request
    private double lastCheck, graceUntil; // see checkDeadline

    private boolean interruptible = true; // guarded by this
    private boolean interrupted; // this class interrupted the worker; guarded by this

    private Sidelock(String kind, String name, Map<String, ?> parameters) {
        var address = System.getenv().getOrDefault("SIDELOCK_SERVER", "localhost:5625");
        server = URI.create(address.contains("://") ? address : "http://" + address);
        if (!List.of("http", "https").contains(server.getScheme())) {
            throw new IllegalArgumentException("server URL " + server + " must start with http:// or https://");
        }
        this.name = name;
        label = kind + " " + name;
        resourceFields = ",\"kind\":" + quote(kind) + ",\"name\":" + quote(name);
        this.parameters = parameters;
        var wait = parameters.get("wait");
        waitDeadline = wait instanceof Duration d ? now() + d.toMillis() / 1e3 : Double.MAX_VALUE;
    }

    /** Returns the fencing token. Send it with every write. */
    public long token() { return token; }

    /** Throws {@link Lost} if the lock is no longer guaranteed or has been closed. */
    public void check() {
        // After a process pause, give the sidecar time to confirm the lock.
        double deadline = now() + PAUSE_THRESHOLD + PAUSE_GRACE_PERIOD;
        for (; lostReason == null && !closed && now() < deadline; sleep(0.001)) {
            if (isValid()) return;
        }
        throw lostException();
    }

    /** Returns the value saved by the current or an earlier holder, or null if there is none. */
    public byte[] load() {
        var response = requestValue("GET", "?raw=true", null, new StringBuilder());
        return response.status == 200 ? response.data : null;
    }

    /**
     * Saves up to 32 KiB for the next holder of this resource. Passing null deletes the value.
     *
     * @throws Lost if the lock is lost. Nothing is written after the loss. If an earlier attempt got no
     *     response and may have succeeded, the exception message says so.
     */
    public void save(byte[] data) {
        var method = data == null ? "DELETE" : "PUT";
        var body = data == null
            ? null
            : "{\"value_base64\":\"" + Base64.getEncoder().encodeToString(data) + "\"}";
        var caveat = new StringBuilder();
        for (int status = 0; status != 200; ) {
            // The version check prevents a delayed duplicate from overwriting a later save.
            Response response;
            try {
                response = requestValue(method, "?token=" + token + "&version=" + version, body, caveat);
            } catch (Lost e) {
                throw new Lost(e.getMessage() + caveat);
            }
            status = response.status;
            version = numberField(response.text(), "version");
        }
    }

    private record Response(int status, byte[] data) {
        String text() { return new String(data, StandardCharsets.UTF_8); }
    }

    private static final String MAYBE_SAVED = "; an earlier attempt may have saved the value";

    /**
     * Sends a request for the saved value, retrying until it returns 200, no_value or
     * version_mismatch. Once a write may have taken effect, it appends a note for the error message to
     * {@code caveat}.
     */
    private Response requestValue(String method, String query, String body, StringBuilder caveat) {
        boolean isWrite = !method.equals("GET");
        for (;; sleep(POLL_INTERVAL)) {
            check();
            Response response;
            try {
                response = Pipeline.httpRequest(server, method, "/v1/values/" + name + query, body);
            } catch (IOException e) {
                if (isWrite && caveat.isEmpty() && !(e instanceof ConnectException)) {
                    caveat.append(MAYBE_SAVED);
                }
                continue; // retry until a sidecar responds or the lock is lost
            }
            var code = response.status == 200 ? "" : stringField(response.text(), "code");
            if (response.status == 200 || List.of("no_value", "version_mismatch").contains(code)) {
                return response;
            }
            if (code.equals("outcome_unknown") && caveat.isEmpty()) caveat.append(MAYBE_SAVED);
            if (code.equals("stale_token")) {
                if (lostReason == null) lostReason = "expired";
                throw lostException();
            }
            if (!response.text().contains("\"retryable\":true") || code.equals("value_quota_exceeded")) {
                var detail = stringField(response.text(), "detail");
                throw new IllegalArgumentException(label + ": " + detail + caveat);
            }
        }
    }

    private Lost lostException() {
        var reason = lostReason != null ? lostReason
            : closed ? "it has already been released"
            : "no sidecar confirmed the lease";
        return new Lost(label + " was lost (token " + token + "): " + reason);
    }

    /** Marks the round as done. Unless this is called, {@link #close} reports the round as failed. */
    public void done() { exitCode = 0; }

    /**
     * Releases the lock.
     *
     * @throws Lost if the lock was lost before it was released
     */
    @Override public void close() {
        synchronized (this) {
            interruptible = false;
            if (interrupted) Thread.interrupted(); // clear our own interrupt
        }
        if (closed) return;
        String reason = lostReason;
        boolean valid = isValid(), round = parameters.containsKey("round");
        if (round) releaseFields = ",\"exit_code\":" + exitCode;
        release();
        if (round && exitCode == 0 && valid && reason == null && releaseStatus == 0) {
            reportRoundDone();
        }
        closed = true;
        if (reason != null || releaseStatus == 409 || releaseStatus == 410 || releaseStatus == 0 && !valid) {
            lostReason = reason != null ? reason : "the lease deadline passed before the release";
            throw lostException();
        }
    }

    /** Blocks until the cluster has recorded the round as done, so that it is not repeated. */
    private void reportRoundDone() {
        System.getLogger("sidelock").log(System.Logger.Level.WARNING,
            label + ": failed to report the completed round; retrying");
        double deadline = now() + 3600;
        for (int attempt = 1; releaseStatus == 0 && now() < deadline; attempt++) {
            sleep(POLL_INTERVAL);
            if (Thread.currentThread().isInterrupted()) return;
            try {
                addresses = InetAddress.getAllByName(server.getHost());
            } catch (IOException e) {
                // Fall back to the previous addresses.
            }
            // Start with a different address on each attempt, in case a sidecar is hung.
            Collections.rotate(Arrays.asList(addresses), attempt);
            release();
        }
    }

    /** Blocks until the lock is guaranteed, and starts the monitor thread. */
    private Sidelock acquire() throws InterruptedException {
        try {
            while (!isValid()) {
                if (Thread.interrupted()) throw new InterruptedException(label);
                poll();
                if (lostReason != null) reset();
            }
        } catch (Throwable e) {
            if (token != 0) release();
            disconnect();
            throw e;
        }
        held = true;
        releaseFields = "";
        lastCheck = now();
        var thread = new Thread(this::monitor, "sidelock " + label);
        thread.setDaemon(true);
        thread.start();
        return this;
    }

    /** Monitors the lock until it is closed, and interrupts the worker if the lock is lost. */
    private void monitor() {
        while (!closed && lostReason == null) {
            poll();
            checkDeadline();
        }
        synchronized (this) {
            if (interruptible) {
                interrupted = true;
                worker.interrupt();
            }
        }
        while (!closed) sleep(POLL_INTERVAL); // keep the lock reserved until the work stops
        disconnect();
        // Retry the release so that waiters do not have to wait for the lease to expire.
        while (releaseStatus == 0 && now() < validUntil) {
            sleep(POLL_INTERVAL);
            release();
        }
    }

    private boolean isValid() { return now() < stopDeadline(); }

    /** Returns when the work must stop, which is shortly before the lease can expire. */
    private double stopDeadline() { return validUntil - Math.max(0.05, ttl / 20); }

    /**
     * Marks the lock as lost once its deadline passes. If this process was paused, the sidecar may have
     * renewed the lease in the meantime, so it gets a short grace period to confirm the renewal.
     */
    private void checkDeadline() {
        double now = now(), stopDeadline = stopDeadline();
        if (now - lastCheck > PAUSE_THRESHOLD) graceUntil = now + PAUSE_GRACE_PERIOD;
        lastCheck = now;
        boolean responded = pipeline != null && !pipeline.keepalivePending
            && pipeline.keepaliveSentAt >= stopDeadline;
        if (now >= stopDeadline && (now >= graceUntil || responded) && lostReason == null) {
            lostReason = "the lease was not renewed in time";
        }
    }

    // Sidecar protocol.

    /** Waits briefly for messages from the sidecar and handles them. */
    private void poll() {
        List<String> lines;
        try {
            lines = receive();
        } catch (IOException | NumberFormatException e) {
            retry(e.toString());
            return;
        }
        for (var line : lines) if (pipeline != null) handleMessage(line);
    }

    private List<String> receive() throws IOException {
        if (pipeline == null) connect();
        double now = now();
        double interval = token != 0 && !isValid() ? 0.02 : Math.min(2, ttl / 12);
        if (now - pipeline.keepaliveSentAt > interval) pipeline.sendKeepalive();
        double timeout = outages.containsKey(server) ? 1 : UNAVAILABLE_TIMEOUT;
        if (!held && pipeline.keepalivePending && now - pipeline.keepaliveSentAt > timeout) {
            throw new IOException("timed out; the sidecar is hung or a proxy is buffering responses");
        }
        if (!held && !queued && token == 0 && now - lastProgress > 1 && outages.containsKey(server)
                && recordOutage() > UNAVAILABLE_TIMEOUT) {
            throw new IOException("the cluster is still unavailable");
        }
        double remaining = held ? Math.max(0.02, stopDeadline() - now) : POLL_INTERVAL;
        return pipeline.read(Math.min(Math.min(POLL_INTERVAL, ttl / 12), remaining));
    }

    private void connect() throws IOException {
        if (!held) { // once the lock is held, slow DNS must not delay stopping the work
            addresses = InetAddress.getAllByName(server.getHost());
        }
        // The first TLS handshake in a JVM is slow, so the initial connection gets a longer timeout.
        pipeline = new Pipeline(server, addresses, held ? POLL_INTERVAL : UNAVAILABLE_TIMEOUT / 2);
        queued = false;
        if (token != 0) {
            send(pipeline, "resume", "");
            return;
        }
        var fields = new StringBuilder();
        if (!parameters.containsKey("owner")) fields.append(",\"owner\":").append(quote(defaultOwner()));
        parameters.forEach((name, argument) -> {
            Object value = argument;
            if (argument instanceof Duration d) {
                double ms = name.equals("wait") ? 1e3 * (waitDeadline - now()) : d.toMillis();
                value = Math.max(0, Math.round(ms)) + "ms";
            }
            fields.append(',').append(quote(name)).append(':');
            fields.append(value instanceof Number ? value : quote(value.toString()));
        });
        send(pipeline, "hold", fields.toString());
    }

    private static String defaultOwner() {
        try {
            return InetAddress.getLocalHost().getHostName() + ":" + ProcessHandle.current().pid();
        } catch (IOException e) {
            return "java:" + ProcessHandle.current().pid();
        }
    }

    private void send(Pipeline connection, String op, String fields) throws IOException {
        connection.send("\"op\":" + quote(op) + resourceFields + ",\"lease\":" + quote(lease) + fields);
    }

    private void handleMessage(String line) {
        int status = (int) numberField(line, "status");
        var event = stringField(line, "event");
        if (line.contains("\"holds\":[")) { // keepalive response
            // The validity counts from when the keepalive was sent.
            pipeline.keepalivePending = false;
            double validFor = numberField(line, "valid_for_ms") / 1e3;
            validUntil = Math.max(validUntil, pipeline.keepaliveSentAt + validFor);
            if (queued) lastProgress = now();
        } else if (event.equals("lost")) {
            var message = stringField(line, "message");
            lostReason = message.isEmpty() ? stringField(line, "reason") : message;
        } else if (!event.isEmpty()) { // "queued"; a "jeopardy" event is covered by the deadline check
            queued = true;
            lastProgress = now();
            outages.remove(server);
        } else if (status < 300 && (token == 0 || token == numberField(line, "token"))) {
            token = numberField(line, "token");
            ttl = numberField(line, "ttl_ms") / 1e3;
            outages.remove(server);
            try {
                pipeline.sendKeepalive();
            } catch (IOException e) {
                retry(e.toString());
            }
        } else if (status < 300 || token != 0 && List.of(409, 410, 423).contains(status)) {
            lostReason = "expired"; // the cluster no longer knows the lease
        } else {
            handleError(status, line);
        }
    }

    private void handleError(int status, String line) {
        var message = label + ": " + stringField(line, "detail");
        if (status == 423 || status == 409) { // 409: the round has already finished
            var holder = stringField(line, "owner");
            throw new Held(
                holder.isEmpty() ? message : label + " is held by " + holder, stringField(line, "code"));
        } else if (status == 410) { // the queue position was lost
            reset();
        } else if (token != 0 || status >= 500 || line.contains("\"retryable\":true")) {
            retry(message);
        } else {
            throw new IllegalArgumentException(message);
        }
    }

    private void reset() {
        disconnect();
        lostReason = null;
        token = 0;
        validUntil = 0;
        lease = UUID.randomUUID().toString();
    }

    private void retry(String cause) {
        disconnect();
        if (!held && recordOutage() > UNAVAILABLE_TIMEOUT) {
            throw new Unavailable(label + ": sidecar at " + server + " is unavailable: " + cause);
        }
        sleep(held ? 0.02 : POLL_INTERVAL);
    }

    /**
     * Records a failure and returns how long the server has been unavailable to this process. During a
     * long outage, requests fail fast so that they do not block all of the application's threads.
     */
    private double recordOutage() {
        return now() - outages.merge(server, new double[] {lastProgress, now()}, (old, next) ->
            new double[] {next[1] - old[1] < 30 ? Math.min(old[0], next[0]) : next[0], next[1]})[0];
    }

    /** Closes the connection. The sidecar releases the lock when it detects the disconnect. */
    private void disconnect() {
        if (pipeline != null) pipeline.close();
        pipeline = null;
    }

    /** Sends a release request, and sets releaseStatus if a sidecar responds within two seconds. */
    private void release() {
        double deadline = now() + 2;
        try (var connection = new Pipeline(server, addresses, 1)) {
            send(connection, "release", releaseFields);
            while (releaseStatus == 0 && now() < deadline) {
                for (var line : connection.read(POLL_INTERVAL)) {
                    int status = (int) numberField(line, "status");
                    if (status < 423) releaseStatus = status; // the caller retries on any other status
                }
            }
        } catch (IOException | NumberFormatException e) {
            // The caller retries.
        }
    }

    private static void sleep(double seconds) {
        try {
            Thread.sleep(Math.round(1e3 * seconds));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private static String quote(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }

    /**
     * Returns a numeric JSON field, or 0 if it is missing. Text inside a JSON string never matches,
     * because its quotes are escaped.
     */
    private static long numberField(String line, String name) {
        var matcher = Pattern.compile('"' + name + "\":(\\d+)").matcher(line);
        return matcher.find() ? Long.parseLong(matcher.group(1)) : 0;
    }

    /** Returns a JSON string field without unescaping it, or "" if it is missing. */
    private static String stringField(String line, String name) {
        var matcher = Pattern.compile('"' + name + "\":\"((?:[^\"\\\\]|\\\\.)*)\"").matcher(line);
        return matcher.find() ? matcher.group(1) : "";
    }

    /** /proc/uptime, or null. It is kept open in case the process runs out of file descriptors. */
    private static final RandomAccessFile UPTIME = openUptime();

    private static RandomAccessFile openUptime() {
        try {
            return new RandomAccessFile("/proc/uptime", "r");
        } catch (IOException e) {
            return null;
        }
    }

    /** Returns monotonic seconds. On Linux this includes suspended time, unlike System.nanoTime. */
    private static double now() {
        if (UPTIME == null) return System.nanoTime() / 1e9;
        synchronized (UPTIME) {
            try {
                UPTIME.seek(0);
                return Double.parseDouble(UPTIME.readLine().split(" ")[0]);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    }

    /** A POST /v1/pipeline connection. Requests and responses are newline-delimited JSON. */
    private static final class Pipeline implements AutoCloseable {
        double keepaliveSentAt = now(); // when the last keepalive was sent
        boolean keepalivePending;
        private final Socket socket;
        private final InputStream in;
        private String head;
        private int lastId;
        private int status; // HTTP status of the response; 0 until its header arrives
        private byte[] raw = {}; // received bytes that have not been decoded yet
        private String body = ""; // decoded text that does not form a complete line yet

        Pipeline(URI url, InetAddress[] addresses, double timeout) throws IOException {
            boolean secure = "https".equals(url.getScheme());
            int port = url.getPort() >= 0 ? url.getPort() : secure ? 443 : 80;
            socket = dial(url.getHost(), port, addresses, (int) (1e3 * timeout), secure);
            in = socket.getInputStream();
            var key = apiKey();
            var auth = key.isEmpty() ? "" : "Authorization: Bearer " + key + "\r\n";
            head = "POST " + url.getPath().replaceAll("/$", "") + "/v1/pipeline HTTP/1.1\r\n"
                + "Host: " + url.getAuthority() + "\r\n" + auth
                + "Content-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n"
                + "Connection: close\r\n\r\n";
        }

        /** Sends a single request outside the pipeline. */
        static Response httpRequest(URI server, String method, String path, String body) throws IOException {
            var url = server.resolve(server.getPath().replaceAll("/$", "") + path).toURL();
            var connection = (HttpURLConnection) url.openConnection(Proxy.NO_PROXY);
            if (connection instanceof HttpsURLConnection secure) secure.setSSLSocketFactory(sslSocketFactory());
            connection.setRequestMethod(method);
            connection.setConnectTimeout(2000);
            connection.setReadTimeout(2000);
            connection.setRequestProperty("Content-Type", "application/json");
            var key = apiKey();
            if (!key.isEmpty()) connection.setRequestProperty("Authorization", "Bearer " + key);
            if (body != null) {
                connection.setDoOutput(true);
                connection.getOutputStream().write(body.getBytes(StandardCharsets.UTF_8));
            }
            int status = connection.getResponseCode();
            try (var in = status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
                return new Response(status, in == null ? new byte[0] : in.readAllBytes());
            }
        }

        private static Socket dial(String host, int port, InetAddress[] addresses, int timeoutMs,
                boolean secure) throws IOException {
            IOException lastError = null;
            for (var address : addresses) {
                var socket = new Socket();
                try {
                    socket.setSoTimeout(timeoutMs);
                    socket.connect(new InetSocketAddress(address, port), timeoutMs);
                    if (!secure) return socket;
                    var tls = (SSLSocket) sslSocketFactory().createSocket(socket, host, port, true);
                    var sslParameters = tls.getSSLParameters();
                    sslParameters.setEndpointIdentificationAlgorithm("HTTPS");
                    tls.setSSLParameters(sslParameters);
                    tls.startHandshake();
                    return tls;
                } catch (IOException e) {
                    socket.close();
                    lastError = e;
                }
            }
            throw lastError;
        }

        /** Returns the API key, or "". The key file is read every time, because it may be rotated. */
        private static String apiKey() throws IOException {
            var key = System.getenv().getOrDefault("SIDELOCK_API_KEY", "").strip();
            var file = System.getenv("SIDELOCK_API_KEY_FILE");
            return key.isEmpty() && file != null ? Files.readString(Path.of(file)).strip() : key;
        }

        private static SSLSocketFactory sslSocketFactory() throws IOException {
            var ca = System.getenv("SIDELOCK_API_CA");
            if (ca == null) return (SSLSocketFactory) SSLSocketFactory.getDefault();
            try (var file = Files.newInputStream(Path.of(ca))) {
                var trusted = KeyStore.getInstance(KeyStore.getDefaultType());
                trusted.load(null, null);
                for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
                    trusted.setCertificateEntry("ca" + trusted.size(), certificate);
                }
                var algorithm = TrustManagerFactory.getDefaultAlgorithm();
                var managers = TrustManagerFactory.getInstance(algorithm);
                managers.init(trusted);
                var context = SSLContext.getInstance("TLS");
                context.init(null, managers.getTrustManagers(), null);
                return context.getSocketFactory();
            } catch (GeneralSecurityException e) {
                throw new IOException(e);
            }
        }

        @Override public void close() {
            try {
                socket.close();
            } catch (IOException e) {
                // The socket is closed regardless.
            }
        }

        void send(String fields) throws IOException {
            var line = ("{\"id\":" + ++lastId + "," + fields + "}\n").getBytes("UTF-8");
            var chunk = new ByteArrayOutputStream();
            chunk.write((head + Integer.toHexString(line.length) + "\r\n").getBytes("UTF-8"));
            chunk.write(line);
            chunk.write("\r\n".getBytes("UTF-8"));
            socket.getOutputStream().write(chunk.toByteArray());
            head = "";
        }

        /** Sends a keepalive to learn the lock's validity, unless one is already in flight. */
        void sendKeepalive() throws IOException {
            if (keepalivePending) return;
            keepaliveSentAt = now();
            keepalivePending = true;
            send("\"op\":\"keepalive\"");
        }

        /** Returns the lines received within {@code timeout} seconds. */
        List<String> read(double timeout) throws IOException {
            socket.setSoTimeout(Math.max(1, (int) (1e3 * timeout)));
            var data = new byte[65536];
            int n;
            try {
                n = in.read(data);
            } catch (SocketTimeoutException e) {
                return List.of();
            }
            if (n > 0) append(data, n);
            var all = new String(raw, "ISO-8859-1"); // one character for each byte
            int end = all.indexOf("\r\n\r\n");
            if (status == 0 && end >= 0) {
                status = Integer.parseInt(all.substring(9, 12));
                drop(end + 4);
            }
            if (status > 200) { // the whole pipeline was rejected
                var problem = new String(raw, "UTF-8").strip();
                if (problem.endsWith("}")) return List.of("{\"status\":" + status + "," + problem);
            }
            if (n < 0) throw new IOException("connection closed by the server");
            return status == 200 ? decodeLines() : List.of();
        }

        private void append(byte[] data, int n) {
            var longer = Arrays.copyOf(raw, raw.length + n);
            System.arraycopy(data, 0, longer, raw.length, n);
            raw = longer;
        }

        private void drop(int n) { raw = Arrays.copyOfRange(raw, n, raw.length); }

        /** Returns the complete lines received so far, with the HTTP chunk framing removed. */
        private List<String> decodeLines() throws IOException {
            for (;;) {
                var all = new String(raw, "ISO-8859-1");
                int sizeEnd = all.indexOf("\r\n");
                int size = sizeEnd < 0 ? 0 : Integer.parseInt(all.substring(0, sizeEnd), 16);
                if (size == 0 || raw.length < sizeEnd + size + 4) break;
                body += new String(raw, sizeEnd + 2, size, "UTF-8");
                drop(sizeEnd + size + 4);
            }
            var lines = new ArrayList<>(List.of(body.split("\n", -1)));
            body = lines.remove(lines.size() - 1);
            lines.removeIf(String::isEmpty);
            return lines;
        }
    }
}
