import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import sidelock.Sidelock;

/** The Java conformance test driver. sdk/README.md describes its input and output. */
class Program {
    /** The pending commands of each task. */
    static final Map<String, BlockingQueue<String>> commands = new ConcurrentHashMap<>();

    static class TaskException extends RuntimeException {}

    static synchronized void emit(Object... words) {
        var line = new StringBuilder();
        for (var word : words) line.append(word).append(' ');
        System.out.println(line.toString().strip());
    }

    static void work(String name, Sidelock lock) throws Exception {
        emit(name, "in", lock.token());
        try {
            for (;;) {
                var command = commands.get(name).take();
                if (command.equals("end")) return;
                if (command.equals("fail")) throw new TaskException();
                if (command.startsWith("save")) {
                    var data = command.substring(4).strip();
                    try {
                        lock.save(data.equals("-") ? null : HexFormat.of().parseHex(data));
                    } catch (Sidelock.Lost e) {
                        emit(name, "save-failed", e.getMessage());
                        throw e;
                    }
                    emit(name, "saved");
                    continue;
                }
                if (command.equals("load")) {
                    var saved = lock.load();
                    emit(name, "loaded", saved == null ? "-" : HexFormat.of().formatHex(saved));
                    continue;
                }
                emit(name, "child", new ProcessBuilder("sleep", "600").start().pid());
            }
        } finally {
            emit(name, "out");
        }
    }

    static void lock(String name, String lock, String wait, String ttl, String round) {
        var parameters = new HashMap<String, Object>(Map.of("ttl", seconds(ttl)));
        if (!wait.equals("-")) parameters.put("wait", seconds(wait));
        if (round != null) parameters.put("round", round);
        var outcome = "done";
        try (var grant = Sidelock.lock(lock, parameters)) {
            work(name, grant);
            grant.done();
        } catch (Sidelock.Held e) {
            outcome = "held";
        } catch (Sidelock.Lost | InterruptedException e) {
            outcome = "lost";
        } catch (Sidelock.Unavailable e) {
            outcome = "unavailable";
        } catch (IllegalArgumentException e) {
            outcome = "refused";
        } catch (Exception e) {
            outcome = "failed";
        }
        emit(name, outcome);
    }

    static void lead(String name, String election, String ttl) {
        for (;;) {
            try (var leadership = Sidelock.lead(election, Map.of("ttl", seconds(ttl)))) {
                work(name, leadership);
                return;
            } catch (Exception e) {
                System.err.println(e + "; retrying");
            }
        }
    }

    static Duration seconds(String text) {
        return Duration.ofMillis(Math.round(1000 * Double.parseDouble(text)));
    }

    public static void main(String[] args) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            var fields = line.split(" ");
            if (!fields[0].equals("lock") && !fields[0].equals("lead")) {
                commands.get(fields[1]).add(fields.length > 2 ? fields[0] + " " + fields[2] : fields[0]);
                continue;
            }
            commands.put(fields[1], new LinkedBlockingQueue<>());
            Runnable run = fields[0].equals("lock")
                ? () -> lock(fields[1], fields[2], fields[3], fields[4], fields.length > 5 ? fields[5] : null)
                : () -> lead(fields[1], fields[2], fields[3]);
            var thread = new Thread(run);
            thread.setDaemon(true);
            thread.start();
        }
    }
}
