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
 * dependencies, for Java 17.
 *
 * <pre>{@code
 * try (var lock = Sidelock.lock("payments")) { // blocks until the lock is acquired
 *     charge(order, lock.token());
 * }
 * }</pre>
 *
 * The sidecar renews the lock until close is called, even while this process is busy. If the lock is
 * lost, the thread that acquired it is interrupted before anyone else can acquire it, and close throws
 * Lost.
 *
 * <p>Environment variables: SIDELOCK_SERVER is the sidecar's address (default http://localhost:5625;
 * unix:// is not supported). SIDELOCK_API_KEY is the API key, or SIDELOCK_API_KEY_FILE names a file that
 * contains it. SIDELOCK_API_CA names the CA file for an https:// address.
 */
public final class Sidelock implements AutoCloseable {
    /** The lock did not become available in time, or the round has already finished. */
    public static final class Held extends RuntimeException {
        /** The API error code: "lock_held", "wait_timeout", "round_done" or "round_failed". */
        public final String code;

        Held(String text, String code) {
            super(text);
            this.code = code;
        }
    }

    /** The lock was lost before close was called. The work may be incomplete. */
    public static final class Lost extends RuntimeException {
        Lost(String text) { super(text); }
    }

    /** No sidecar responded, or there is no quorum. Any undelivered grant expires on its own. */
    public static final class Unavailable extends RuntimeException {
        Unavailable(String text) { super(text); }
    }

    /** Acquires a lock, waiting indefinitely. */
    public static Sidelock lock(String name) throws InterruptedException {
        return lock(name, Map.of());
    }

    /**
     * Acquires a lock with the given HTTP API parameters, for example
     * {@code Map.of("wait", Duration.ofSeconds(5))}. If you pass {@code round}, which names one run of a
     * periodic job, call {@link #done} when the work is complete.
     *
     * @throws Held if the lock is still held when the wait times out
     * @throws Unavailable if no sidecar serves the request for 5 seconds
     * @throws IllegalArgumentException if a parameter or the API key is invalid
     */
    public static Sidelock lock(String name, Map<String, ?> parameters)
            throws InterruptedException {
        return new Sidelock("lock", name, parameters).begin();
    }

    /**
     * Blocks until this process is the leader of an election. The value parameter, such as an address,
     * is visible to other clients.
     */
    public static Sidelock lead(String election, Map<String, ?> parameters)
            throws InterruptedException {
        return new Sidelock("election", election, parameters).begin();
    }

    private static final double LOOK = 0.2; // seconds between deadline checks
    private static final double PAUSE = 1; // a longer gap in seconds means a process pause
    private static final double CATCH_UP = 0.5; // seconds to wait for a response after a pause
    private static final double PATIENCE = 5; // seconds to wait for an unresponsive sidecar

    /** For each unavailable server, when its outage started and when it was last observed. */
    private static final Map<URI, double[]> outages = new ConcurrentHashMap<>();

    private final URI server;
    private final String name;
    private final String what;
    private final String which; // identifies the resource in each request
    private final Map<String, ?> parameters;
    private final Thread worker = Thread.currentThread();
    private final double waitUntil;

    private volatile String lease = UUID.randomUUID().toString(); // makes requests idempotent
    private volatile long token;
    private volatile long version; // last known version of the saved value; 0 if none
    private volatile double ttl = 15;
    private volatile double until; // the safe deadline
    private volatile String lost; // why the lock was lost
    private volatile int released; // status of the release response; 0 if none yet
    private volatile boolean over; // close was called
    private volatile int exit = 1; // the round's exit code
    private volatile String result = ",\"unused\":true"; // work outcome, sent with the release

    // Owned by begin, and afterward by keep.
    private InetAddress[] addresses;
    private Pipe pipe; // null while disconnected
    private boolean queued;
    private boolean held; // keep is running
    private double served = now(); // when a sidecar last served this lock
    private double looked, catchingUp; // see judge

    private boolean works = true; // the thread may be interrupted; guarded by this
    private boolean interrupted; // the thread was interrupted; guarded by this

    private Sidelock(String kind, String name, Map<String, ?> parameters) {
        var address = System.getenv().getOrDefault("SIDELOCK_SERVER", "localhost:5625");
        server = URI.create(address.contains("://") ? address : "http://" + address);
        if (!List.of("http", "https").contains(server.getScheme())) {
            throw new IllegalArgumentException(server + " must begin with http:// or https://");
        }
        this.name = name;
        what = kind + " " + name;
        which = ",\"kind\":" + json(kind) + ",\"name\":" + json(name);
        this.parameters = parameters;
        var wait = parameters.get("wait");
        waitUntil = wait instanceof Duration d ? now() + d.toMillis() / 1e3 : Double.MAX_VALUE;
    }

    /** Returns the fencing token. Send it with each write. */
    public long token() { return token; }

    /** Throws Lost if the lock is no longer guaranteed or has been closed. */
    public void check() {
        // After a process pause, give the sidecar time to confirm the lock.
        double limit = now() + PAUSE + CATCH_UP;
        for (; lost == null && !over && now() < limit; pause(0.001)) {
            if (isCertain()) return;
        }
        throw loss();
    }

    /** Returns the value saved by a holder of this resource, or null if there is none. */
    public byte[] load() {
        var answer = ask("GET", "?raw=true", null, new StringBuilder());
        return answer.status == 200 ? answer.data : null;
    }

    /**
     * Saves up to 32 KiB for the next holder of this resource. Passing null deletes the value.
     * @throws Lost if the lock is lost. Nothing is written after the loss, but an attempt whose response
     *     was lost may have succeeded before it. The message of any exception says so.
     */
    public void save(byte[] data) {
        boolean some = data != null;
        var body = some ? "{\"value_base64\":\"" + Base64.getEncoder().encodeToString(data) + "\"}" : null;
        var caveat = new StringBuilder();
        for (int status = 0; status != 200; ) {
            // The version check prevents a delayed duplicate from overwriting a later save.
            Answer answer;
            try {
                answer = ask(some ? "PUT" : "DELETE", "?token=" + token + "&version=" + version, body, caveat);
            } catch (Lost e) {
                throw new Lost(e.getMessage() + caveat);
            }
            status = answer.status;
            version = number(answer.text(), "version");
        }
    }

    private record Answer(int status, byte[] data) {
        String text() { return new String(data, StandardCharsets.UTF_8); }
    }

    private static final String MAYBE_SAVED = "; an earlier attempt may have saved the value";

    /**
     * Sends a request for the saved value, retrying until the response is 200, no_value or
     * value_changed. It sets caveat once a write may have taken effect.
     */
    private Answer ask(String method, String query, String body, StringBuilder caveat) {
        boolean writes = !method.equals("GET");
        for (;; pause(LOOK)) {
            check();
            Answer answer;
            try {
                answer = Pipe.call(server, method, "/v1/values/" + name + query, body);
            } catch (IOException e) {
                if (writes && caveat.isEmpty() && !(e instanceof ConnectException)) caveat.append(MAYBE_SAVED);
                continue; // retry until a sidecar responds or the lock is lost
            }
            var code = answer.status == 200 ? "" : text(answer.text(), "code");
            if (answer.status == 200 || List.of("no_value", "value_changed").contains(code)) return answer;
            if (code.equals("outcome_unknown") && caveat.isEmpty()) caveat.append(MAYBE_SAVED);
            if (code.equals("stale_token")) {
                if (lost == null) lost = "expired";
                throw loss();
            }
            if (!answer.text().contains("\"retryable\":true") || code.equals("values_full")) {
                throw new IllegalArgumentException(what + ": " + text(answer.text(), "detail") + caveat);
            }
        }
    }

    private Lost loss() {
        var why = lost != null ? lost : over ? "it is released" : "no sidecar confirms it";
        return new Lost(what + " is lost (token " + token + "): " + why);
    }

    /** Marks the round as done. Otherwise, close reports it as failed. */
    public void done() { exit = 0; }

    /** Releases the lock. */
    @Override public void close() {
        synchronized (this) {
            works = false;
            if (interrupted) Thread.interrupted(); // clear our own interrupt
        }
        if (over) return;
        String why = lost;
        boolean certain = isCertain(), round = parameters.containsKey("round");
        if (round) result = ",\"exit\":" + exit;
        release();
        if (round && exit == 0 && certain && why == null && released == 0) tell();
        over = true;
        if (why != null || released == 409 || released == 410 || released == 0 && !certain) {
            lost = why != null ? why : "its time was over before the end of the work";
            throw loss();
        }
    }

    /** Blocks until the cluster has recorded the round as done, so that it is not repeated. */
    private void tell() {
        System.getLogger("sidelock").log(System.Logger.Level.WARNING,
            what + ": the round is done, but no sidecar answers; waiting to say so");
        double limit = now() + 3600;
        for (int turn = 1; released == 0 && now() < limit; turn++) {
            pause(LOOK);
            if (Thread.currentThread().isInterrupted()) return;
            try {
                addresses = InetAddress.getAllByName(server.getHost());
            } catch (IOException e) {
                // Fall back to the previous addresses.
            }
            Collections.rotate(Arrays.asList(addresses), turn); // a sidecar may be hung
            release();
        }
    }

    private Sidelock begin() throws InterruptedException {
        try {
            while (!isCertain()) {
                if (Thread.interrupted()) throw new InterruptedException(what);
                step();
                if (lost != null) startAgain();
            }
        } catch (Throwable e) {
            if (token != 0) release();
            hangUp();
            throw e;
        }
        held = true;
        result = "";
        looked = now();
        var keeper = new Thread(this::keep, "sidelock " + what);
        keeper.setDaemon(true);
        keeper.start();
        return this;
    }

    /** Maintains the lock until close, and interrupts the work if the lock is lost. */
    private void keep() {
        while (!over && lost == null) {
            step();
            judge();
        }
        synchronized (this) {
            if (works) {
                interrupted = true;
                worker.interrupt();
            }
        }
        while (!over) pause(LOOK); // keep the lock reserved until the work stops
        hangUp();
        while (released == 0 && now() < until) { // or waiters would wait for the TTL
            pause(LOOK);
            release();
        }
    }

    private boolean isCertain() { return now() < endBy(); }

    /** Returns when the work must stop, which is shortly before the safe deadline. */
    private double endBy() { return until - Math.max(0.05, ttl / 20); }

    /**
     * Marks the lock as lost once its deadline passes. After a process pause, the sidecar may have
     * renewed the lock, so it gets a short grace period to confirm that.
     */
    private void judge() {
        double now = now(), endBy = endBy();
        if (now - looked > PAUSE) catchingUp = now + CATCH_UP;
        looked = now;
        boolean answered = pipe != null && !pipe.asking && pipe.asked >= endBy;
        if (now >= endBy && (now >= catchingUp || answered) && lost == null) {
            lost = "it was not renewed in time";
        }
    }

    // Sidecar protocol.

    /** Waits briefly for messages from the sidecar and handles them. */
    private void step() {
        List<String> lines;
        try {
            lines = listen();
        } catch (IOException | NumberFormatException e) {
            retry(e.toString());
            return;
        }
        for (var line : lines) if (pipe != null) take(line);
    }

    private List<String> listen() throws IOException {
        if (pipe == null) connect();
        double now = now(), every = token != 0 && !isCertain() ? 0.02 : Math.min(2, ttl / 12);
        if (now - pipe.asked > every) pipe.ask();
        double patience = outages.containsKey(server) ? 1 : PATIENCE;
        if (!held && pipe.asking && now - pipe.asked > patience) {
            throw new IOException("it hangs, or a proxy holds its answers back");
        }
        if (!held && !queued && token == 0 && now - served > 1 && outages.containsKey(server)
                && outage() > PATIENCE) {
            throw new IOException("its group still does not answer");
        }
        double left = held ? Math.max(0.02, endBy() - now) : LOOK;
        return pipe.read(Math.min(Math.min(LOOK, ttl / 12), left));
    }

    private void connect() throws IOException {
        if (!held) { // once the lock is held, slow DNS must not delay stopping the work
            addresses = InetAddress.getAllByName(server.getHost());
        }
        pipe = new Pipe(server, addresses, held ? LOOK : PATIENCE / 2); // first JVM TLS is slow
        queued = false;
        if (token != 0) {
            call(pipe, "resume", "");
            return;
        }
        var more = new StringBuilder();
        if (!parameters.containsKey("owner")) more.append(",\"owner\":").append(json(owner()));
        parameters.forEach((name, given) -> {
            Object value = given;
            if (given instanceof Duration d) {
                double ms = name.equals("wait") ? 1e3 * (waitUntil - now()) : d.toMillis();
                value = Math.max(0, Math.round(ms)) + "ms";
            }
            more.append(',').append(json(name)).append(':');
            more.append(value instanceof Number ? value : json(value.toString()));
        });
        call(pipe, "hold", more.toString());
    }

    private static String owner() {
        try {
            return InetAddress.getLocalHost().getHostName() + ":" + ProcessHandle.current().pid();
        } catch (IOException e) {
            return "java:" + ProcessHandle.current().pid();
        }
    }

    private void call(Pipe to, String what, String more) throws IOException {
        to.send("\"do\":" + json(what) + which + ",\"lease\":" + json(lease) + more);
    }

    private void take(String line) {
        int status = (int) number(line, "status");
        var event = text(line, "event");
        if (line.contains("\"holds\":[")) { // keepalive response; valid from when it was sent
            pipe.asking = false;
            until = Math.max(until, pipe.asked + number(line, "valid_for_ms") / 1e3);
            if (queued) served = now();
        } else if (event.equals("lost")) {
            lost = text(line, "why") + text(line, "reason");
        } else if (!event.isEmpty()) { // queued; jeopardy is left to the deadline check
            queued = true;
            served = now();
            outages.remove(server);
        } else if (status < 300 && (token == 0 || token == number(line, "token"))) {
            token = number(line, "token");
            ttl = number(line, "ttl_ms") / 1e3;
            outages.remove(server);
            try {
                pipe.ask();
            } catch (IOException e) {
                retry(e.toString());
            }
        } else if (status < 300 || token != 0 && List.of(409, 410, 423).contains(status)) {
            lost = "expired"; // the cluster no longer knows the lease
        } else {
            takeRefusal(status, line);
        }
    }

    private void takeRefusal(int status, String line) {
        var text = what + ": " + text(line, "detail");
        if (status == 423 || status == 409) { // 409: the round has already finished
            var holder = text(line, "owner");
            throw new Held(holder.isEmpty() ? text : what + " is held by " + holder, text(line, "code"));
        } else if (status == 410) { // the queue position was lost
            startAgain();
        } else if (token != 0 || status >= 500 || line.contains("\"retryable\":true")) {
            retry(text);
        } else {
            throw new IllegalArgumentException(text);
        }
    }

    private void startAgain() {
        hangUp();
        lost = null;
        token = 0;
        until = 0;
        lease = UUID.randomUUID().toString();
    }

    private void retry(String why) {
        hangUp();
        if (!held && outage() > PATIENCE) {
            throw new Unavailable(what + ": no sidecar serves it at " + server + ": " + why);
        }
        pause(held ? 0.02 : LOOK);
    }

    /**
     * Returns how long the server has been unavailable to this process. During a long outage, requests
     * fail fast so that they do not block all of the application's threads.
     */
    private double outage() {
        return now() - outages.merge(server, new double[] {served, now()}, (old, next) ->
            new double[] {next[1] - old[1] < 30 ? Math.min(old[0], next[0]) : next[0], next[1]})[0];
    }

    /** Closes the connection. The sidecar releases the lock when it detects the disconnect. */
    private void hangUp() {
        if (pipe != null) pipe.close();
        pipe = null;
    }

    /** Sends a release request, and sets released if a sidecar responds within two seconds. */
    private void release() {
        double limit = now() + 2;
        try (var p = new Pipe(server, addresses, 1)) {
            call(p, "release", result);
            while (released == 0 && now() < limit) {
                for (var line : p.read(LOOK)) {
                    int status = (int) number(line, "status");
                    if (status < 423) released = status; // otherwise, try again
                }
            }
        } catch (IOException | NumberFormatException e) {
            // The caller retries.
        }
    }

    private static void pause(double seconds) {
        try {
            Thread.sleep(Math.round(1e3 * seconds));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private static String json(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }

    /** Returns a numeric JSON field, or 0. String contents never match: their quotes are escaped. */
    private static long number(String line, String name) {
        var found = Pattern.compile('"' + name + "\":(\\d+)").matcher(line);
        return found.find() ? Long.parseLong(found.group(1)) : 0;
    }

    private static String text(String line, String name) {
        var found = Pattern.compile('"' + name + "\":\"((?:[^\"\\\\]|\\\\.)*)\"").matcher(line);
        return found.find() ? found.group(1) : "";
    }

    /** Kept open in case the process runs out of file descriptors. Null if unavailable. */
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
    private static final class Pipe implements AutoCloseable {
        double asked = now(); // when the last keepalive was sent
        boolean asking; // a keepalive is in flight
        private final Socket socket;
        private final InputStream in;
        private String head;
        private int calls, status;
        private byte[] raw = {};
        private String text = "";

        Pipe(URI url, InetAddress[] addresses, double within) throws IOException {
            boolean secure = "https".equals(url.getScheme());
            int port = url.getPort() >= 0 ? url.getPort() : secure ? 443 : 80;
            socket = dial(url.getHost(), port, addresses, (int) (1e3 * within), secure);
            in = socket.getInputStream();
            var key = key();
            var access = key.isEmpty() ? "" : "Authorization: Bearer " + key + "\r\n";
            head = "POST " + url.getPath().replaceAll("/$", "") + "/v1/pipeline HTTP/1.1\r\n"
                + "Host: " + url.getAuthority() + "\r\n" + access
                + "Content-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n"
                + "Connection: close\r\n\r\n";
        }

        /** Sends a single request outside the pipeline. */
        static Answer call(URI server, String method, String path, String body) throws IOException {
            var url = server.resolve(server.getPath().replaceAll("/$", "") + path).toURL();
            var call = (HttpURLConnection) url.openConnection(Proxy.NO_PROXY);
            if (call instanceof HttpsURLConnection secure) secure.setSSLSocketFactory(tls());
            call.setRequestMethod(method);
            call.setConnectTimeout(2000);
            call.setReadTimeout(2000);
            call.setRequestProperty("Content-Type", "application/json");
            var key = key();
            if (!key.isEmpty()) call.setRequestProperty("Authorization", "Bearer " + key);
            if (body != null) {
                call.setDoOutput(true);
                call.getOutputStream().write(body.getBytes(StandardCharsets.UTF_8));
            }
            int status = call.getResponseCode();
            try (var in = status < 400 ? call.getInputStream() : call.getErrorStream()) {
                return new Answer(status, in == null ? new byte[0] : in.readAllBytes());
            }
        }

        private static Socket dial(String host, int port, InetAddress[] addresses, int ms,
                boolean secure) throws IOException {
            IOException failed = null;
            for (var address : addresses) {
                var socket = new Socket();
                try {
                    socket.setSoTimeout(ms);
                    socket.connect(new InetSocketAddress(address, port), ms);
                    if (!secure) return socket;
                    var tls = (SSLSocket) tls().createSocket(socket, host, port, true);
                    var checks = tls.getSSLParameters();
                    checks.setEndpointIdentificationAlgorithm("HTTPS");
                    tls.setSSLParameters(checks);
                    tls.startHandshake();
                    return tls;
                } catch (IOException e) {
                    socket.close();
                    failed = e;
                }
            }
            throw failed;
        }

        /** Returns the API key, or "". The key file is reread because it may be rotated. */
        private static String key() throws IOException {
            var key = System.getenv().getOrDefault("SIDELOCK_API_KEY", "").strip();
            var file = System.getenv("SIDELOCK_API_KEY_FILE");
            return key.isEmpty() && file != null ? Files.readString(Path.of(file)).strip() : key;
        }

        private static SSLSocketFactory tls() throws IOException {
            var ca = System.getenv("SIDELOCK_API_CA");
            if (ca == null) return (SSLSocketFactory) SSLSocketFactory.getDefault();
            try (var file = Files.newInputStream(Path.of(ca))) {
                var trusted = KeyStore.getInstance(KeyStore.getDefaultType());
                trusted.load(null, null);
                for (var one : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
                    trusted.setCertificateEntry("ca" + trusted.size(), one);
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

        void send(String call) throws IOException {
            var line = ("{\"id\":" + ++calls + "," + call + "}\n").getBytes("UTF-8");
            var chunk = new ByteArrayOutputStream();
            chunk.write((head + Integer.toHexString(line.length) + "\r\n").getBytes("UTF-8"));
            chunk.write(line);
            chunk.write("\r\n".getBytes("UTF-8"));
            socket.getOutputStream().write(chunk.toByteArray());
            head = "";
        }

        /** Sends a keepalive to learn the lock's validity, unless one is already in flight. */
        void ask() throws IOException {
            if (asking) return;
            asked = now();
            asking = true;
            send("\"do\":\"alive\"");
        }

        /** Returns the lines received within the given number of seconds. */
        List<String> read(double within) throws IOException {
            socket.setSoTimeout(Math.max(1, (int) (1e3 * within)));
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
                var refusal = new String(raw, "UTF-8").strip();
                if (refusal.endsWith("}")) return List.of("{\"status\":" + status + "," + refusal);
            }
            if (n < 0) throw new IOException("it has ended the connection");
            return status == 200 ? lines() : List.of();
        }

        private void append(byte[] data, int n) {
            var longer = java.util.Arrays.copyOf(raw, raw.length + n);
            System.arraycopy(data, 0, longer, raw.length, n);
            raw = longer;
        }

        private void drop(int n) { raw = java.util.Arrays.copyOfRange(raw, n, raw.length); }

        /** Returns the complete lines received so far, with the HTTP chunk framing removed. */
        private List<String> lines() throws IOException {
            for (;;) {
                var all = new String(raw, "ISO-8859-1");
                int begin = all.indexOf("\r\n");
                int size = begin < 0 ? 0 : Integer.parseInt(all.substring(0, begin), 16);
                if (size == 0 || raw.length < begin + size + 4) break;
                text += new String(raw, begin + 2, size, "UTF-8");
                drop(begin + size + 4);
            }
            var lines = new ArrayList<>(List.of(text.split("\n", -1)));
            text = lines.remove(lines.size() - 1);
            lines.removeIf(String::isEmpty);
            return lines;
        }
    }
}
