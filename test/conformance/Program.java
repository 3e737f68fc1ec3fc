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
    static final Map<String, BlockingQueue<String>> orders = new ConcurrentHashMap<>();

    static class Failure extends RuntimeException {}

    static synchronized void say(Object... words) {
        var line = new StringBuilder();
        for (var word : words) line.append(word).append(' ');
        System.out.println(line.toString().strip());
    }

    static void work(String name, Sidelock lock) throws Exception {
        say(name, "in", lock.token());
        try {
            for (;;) {
                var order = orders.get(name).take();
                if (order.equals("end")) return;
                if (order.equals("fail")) throw new Failure();
                if (order.startsWith("save")) {
                    var data = order.substring(4).strip();
                    try {
                        lock.save(data.equals("-") ? null : HexFormat.of().parseHex(data));
                    } catch (Sidelock.Lost e) {
                        say(name, "save-failed", e.getMessage());
                        throw e;
                    }
                    say(name, "saved");
                    continue;
                }
                if (order.equals("load")) {
                    var saved = lock.load();
                    say(name, "loaded", saved == null ? "-" : HexFormat.of().formatHex(saved));
                    continue;
                }
                say(name, "child", new ProcessBuilder("sleep", "600").start().pid());
            }
        } finally {
            say(name, "out");
        }
    }

    static void lock(String name, String lock, String wait, String ttl, String round) {
        var parameters = new HashMap<String, Object>(Map.of("ttl", seconds(ttl)));
        if (!wait.equals("-")) parameters.put("wait", seconds(wait));
        if (round != null) parameters.put("round", round);
        var outcome = "done";
        try (var held = Sidelock.lock(lock, parameters)) {
            work(name, held);
            held.done();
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
        say(name, outcome);
    }

    static void lead(String name, String election, String ttl) {
        for (;;) {
            try (var leading = Sidelock.lead(election, Map.of("ttl", seconds(ttl)))) {
                work(name, leading);
                return;
            } catch (Exception e) {
                System.err.println(e + "; trying again");
            }
        }
    }

    static Duration seconds(String text) {
        return Duration.ofMillis(Math.round(1000 * Double.parseDouble(text)));
    }

    public static void main(String[] args) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            var word = line.split(" ");
            if (!word[0].equals("lock") && !word[0].equals("lead")) {
                orders.get(word[1]).add(word.length > 2 ? word[0] + " " + word[2] : word[0]);
                continue;
            }
            orders.put(word[1], new LinkedBlockingQueue<>());
            Runnable run = word[0].equals("lock")
                ? () -> lock(word[1], word[2], word[3], word[4], word.length > 5 ? word[5] : null)
                : () -> lead(word[1], word[2], word[3]);
            var thread = new Thread(run);
            thread.setDaemon(true);
            thread.start();
        }
    }
}
