// Demonstrates a lock for each order, a job that runs once a day, and leader election.
// Run: javac -d . ../sdk/java/sidelock/Sidelock.java && java -cp . Shop.java pay|report|mail
import java.time.Duration;
import java.time.LocalDate;
import java.util.Map;
import sidelock.Sidelock;

class Shop {
    static void pay(int order) throws InterruptedException {
        // Throws Held if another process is already paying this order.
        try (var lock = Sidelock.lock("order-" + order, Map.of("wait", Duration.ZERO))) {
            // Check that the order is still unpaid, then pay it.
            System.out.println("paying order " + order + " token " + lock.token());
        }
    }

    static void report() throws InterruptedException {
        // Throws Held if today's round has already completed or failed.
        try (var lock = Sidelock.lock("report", Map.of("round", LocalDate.now()))) {
            System.out.println("reporting");
            lock.done();
        }
    }

    static void sendMail() throws InterruptedException {
        try (var leadership = Sidelock.lead("mailer", Map.of("value", "10.0.0.1:8080"))) {
            for (;;) {
                System.out.println("sending mail, token " + leadership.token());
                Thread.sleep(1000);
            }
        }
    }

    public static void main(String[] args) throws InterruptedException {
        try {
            switch (args[0]) {
                case "pay" -> pay(17);
                case "mail" -> sendMail();
                default -> report();
            }
        } catch (Sidelock.Held e) {
            System.out.println("not started: " + e.getMessage());
            System.exit(e.code.equals("round_done") ? 0 : 75);
        }
    }
}
