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
 * A lock or a leadership through a sidelock sidecar. This is one file without dependencies, for
 * Java 17.
 *
 * <pre>{@code
 * try (var lock = Sidelock.lock("payments")) { // waits until nobody else has the lock
 *     charge(order, lock.token());
 * }
 * }</pre>
 *
 * The sidecar keeps the lock until close, also while this process is busy. If the lock is lost, the
 * thread that has taken it is interrupted before others can have it, and close throws Lost.
 *
 * <p>Variables: SIDELOCK_SERVER is the address of the sidecar (http://localhost:5625; not unix://),
 * SIDELOCK_API_KEY the API key or SIDELOCK_API_KEY_FILE a file with it, and SIDELOCK_API_CA the file
 * with the CA of an https:// address.
 */
public final class Sidelock implements AutoCloseable {
    /** Others have the lock, and it was not free in time. Or the round is over. */
    public static final class Held extends RuntimeException {
        /** Of the HTTP API: "lock_held", "wait_timeout", "round_done" or "round_failed". */
        public final String code;

        Held(String text, String code) {
            super(text);
            this.code = code;
        }
    }

    /** The lock was lost before close. The work may be half done. */
    public static final class Lost extends RuntimeException {
        Lost(String text) { super(text); }
    }

    /** No sidecar answered, or there is no quorum. A grant that arrived unnoticed expires by itself. */
    public static final class Unavailable extends RuntimeException {
        Unavailable(String text) { super(text); }
    }

    /** Waits for a lock, for as long as it takes. */
    public static Sidelock lock(String name) throws InterruptedException {
        return lock(name, Map.of());
    }

    /**
     * Takes a lock with parameters of the HTTP API, for example
     * {@code Map.of("wait", Duration.ofSeconds(5))}. With {@code round}, the name of a run of a
     * regular job, call {@link #done} at the end of the work.
     *
     * @throws Held if others have the lock when wait is over
     * @throws Unavailable if no sidecar serves this call for 5 seconds
     * @throws IllegalArgumentException if a parameter or the API key is wrong
     */
    public static Sidelock lock(String name, Map<String, ?> parameters)
            throws InterruptedException {
        return new Sidelock("lock", name, parameters).begin();
    }

    /** Waits until this process leads an election. Others see the parameter value, an address. */
    public static Sidelock lead(String election, Map<String, ?> parameters)
            throws InterruptedException {
        return new Sidelock("election", election, parameters).begin();
    }

    private static final double LOOK = 0.2; // seconds between two looks at the clock
    private static final double PAUSE = 1; // seconds without a look: this process did not run
    private static final double CATCH_UP = 0.5; // seconds for an answer after that
    private static final double PATIENCE = 5; // seconds to wait for a sidecar that does not answer

    /** Of servers that do not serve this process: when that began, and when it was last noticed. */
    private static final Map<URI, double[]> outages = new ConcurrentHashMap<>();

    private final URI server;
    private final String name;
    private final String what;
    private final String which; // its part of each call
    private final Map<String, ?> parameters;
    private final Thread worker = Thread.currentThread();
    private final double waitUntil;

    private volatile String lease = UUID.randomUUID().toString(); // makes every call safe to repeat
    private volatile long token;
    private volatile long version; // of what is saved, as last known; 0: nothing
    private volatile double ttl = 15;
    private volatile double until; // the safe deadline
    private volatile String lost; // why the lock is lost
    private volatile int released; // status of the answer to the release; 0: none yet
    private volatile boolean over; // close was called
    private volatile int exit = 1; // how the round has ended
    private volatile String result = ",\"unused\":true"; // what the release says about the work

    // Used by begin, and then by keep:
    private InetAddress[] addresses;
    private Pipe pipe; // the connection; null: there is none
    private boolean queued;
    private boolean held; // keep runs
    private double served = now(); // when a sidecar last did something for this lock
    private double looked, catchingUp; // see judge

    private boolean works = true; // the thread may be interrupted; guarded by this
    private boolean interrupted; // it was; guarded by this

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

    /** Throws Lost unless the lock is certain, and after close. */
    public void check() {
        // After a pause of this process, the sidecar is being asked.
        double limit = now() + PAUSE + CATCH_UP;
        for (; lost == null && !over && now() < limit; pause(0.001)) {
            if (isCertain()) return;
        }
        throw loss();
    }

    /** Returns what a holder of this name has saved; null if there is nothing. */
    public byte[] load() {
        var answer = ask("GET", "?raw=true", null, new StringBuilder());
        return answer.status == 200 ? answer.data : null;
    }

    /**
     * Saves up to 32 KiB for the next holder of this name. Null deletes what is saved.
     *
     * @throws Lost if the lock is lost. Nothing is written after the loss, but an attempt whose response
     *     was lost may have succeeded before it. The message of any exception says so.
     */
    public void save(byte[] data) {
        boolean some = data != null;
        var body = some ? "{\"value_base64\":\"" + Base64.getEncoder().encodeToString(data) + "\"}" : null;
        var caveat = new StringBuilder();
        for (int status = 0; status != 200; ) {
            // The version that it replaces keeps a late copy of the call from undoing the next one.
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
     * Makes a call for what is saved. It returns an answer of 200, no_value or value_changed. It fills
     * caveat once a write may have taken effect.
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
                continue; // until a sidecar answers, or the lock is lost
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

    /** Says that the round is done. Without it, close says that it has failed. */
    public void done() { exit = 0; }

    /** Releases the lock. */
    @Override public void close() {
        synchronized (this) {
            works = false;
            if (interrupted) Thread.interrupted(); // the work is over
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

    /** Waits until the group knows that the round is done. Otherwise, others would repeat it. */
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
                // the old addresses may do
            }
            Collections.rotate(Arrays.asList(addresses), turn); // a sidecar may hang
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

    /** Keeps the lock until close, and interrupts the work if it is lost. */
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
        while (!over) pause(LOOK); // until then, the lock stays taken for the work
        hangUp();
        while (released == 0 && now() < until) { // others would wait for the TTL
            pause(LOOK);
            release();
        }
    }

    private boolean isCertain() { return now() < endBy(); }

    /** Returns when the work must end: some time before the safe deadline. */
    private double endBy() { return until - Math.max(0.05, ttl / 20); }

    /**
     * Gives the lock up when its time is over. If this process was paused, the sidecar may have
     * renewed the lock, and gets a moment to say so.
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

    // The conversation with the sidecar.

    /** Listens to the sidecar for a moment. */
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
        if (!held) { // later, a slow name server must not delay the end of the work
            addresses = InetAddress.getAllByName(server.getHost());
        }
        pipe = new Pipe(server, addresses, held ? LOOK : PATIENCE / 2); // a JVM is slow at its first TLS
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
        if (line.contains("\"holds\":[")) { // the answer to ask: the time counts from the question
            pipe.asking = false;
            until = Math.max(until, pipe.asked + number(line, "valid_for_ms") / 1e3);
            if (queued) served = now();
        } else if (event.equals("lost")) {
            lost = text(line, "why") + text(line, "reason");
        } else if (!event.isEmpty()) { // queued; for jeopardy, the deadline decides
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
            lost = "expired"; // the group has forgotten the lease
        } else {
            takeRefusal(status, line);
        }
    }

    private void takeRefusal(int status, String line) {
        var text = what + ": " + text(line, "detail");
        if (status == 423 || status == 409) { // 409: the round is over
            var holder = text(line, "owner");
            throw new Held(holder.isEmpty() ? text : what + " is held by " + holder, text(line, "code"));
        } else if (status == 410) { // the place in the queue is lost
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
     * Returns for how long the server has not served this process. During a long outage each call
     * fails at once. Otherwise all threads of a site would wait.
     */
    private double outage() {
        return now() - outages.merge(server, new double[] {served, now()}, (old, next) ->
            new double[] {next[1] - old[1] < 30 ? Math.min(old[0], next[0]) : next[0], next[1]})[0];
    }

    /** Ends the connection. A sidecar that notices it releases the lock. */
    private void hangUp() {
        if (pipe != null) pipe.close();
        pipe = null;
    }

    /** Sets released if a sidecar answers within two seconds. */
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
            // it is repeated later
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

    /** Returns a number in a line of JSON, or 0. Texts never match: their quotes are escaped. */
    private static long number(String line, String name) {
        var found = Pattern.compile('"' + name + "\":(\\d+)").matcher(line);
        return found.find() ? Long.parseLong(found.group(1)) : 0;
    }

    private static String text(String line, String name) {
        var found = Pattern.compile('"' + name + "\":\"((?:[^\"\\\\]|\\\\.)*)\"").matcher(line);
        return found.find() ? found.group(1) : "";
    }

    /** Stays open: the process may run out of file descriptors. Null: there is none. */
    private static final RandomAccessFile UPTIME = openUptime();

    private static RandomAccessFile openUptime() {
        try {
            return new RandomAccessFile("/proc/uptime", "r");
        } catch (IOException e) {
            return null;
        }
    }

    /** Returns seconds. On Linux, they count while the machine sleeps; System.nanoTime does not. */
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

    /** A connection for calls and answers, each a line of JSON: POST /v1/pipeline. */
    private static final class Pipe implements AutoCloseable {
        double asked = now(); // the last question
        boolean asking; // it is open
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

        /** Makes one plain call. */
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

        /** The API key; "" if there is none. Its file may be replaced at any time. */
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
                // it is closed all the same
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

        /** Asks for how long the lock is certain, unless that is open already. */
        void ask() throws IOException {
            if (asking) return;
            asked = now();
            asking = true;
            send("\"do\":\"alive\"");
        }

        /** Returns the lines that come within some seconds. */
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
            if (status > 200) { // one refusal of all calls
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

        /** Returns the whole lines that have come, without the frames of HTTP. */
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
