import io.github.sidelock.*;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.logging.LogManager;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.*;
import org.springframework.transaction.annotation.*;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.transaction.support.*;

/** Calls the guide's Spring method for each argument. See transactions_test.go. */
public class SpringTransaction {
    static final SidelockClient client = SidelockClient.create();
    static final DriverManagerDataSource database = new DriverManagerDataSource("jdbc:h2:mem:shop;DB_CLOSE_DELAY=-1");
    static final JdbcTemplate jdbc = new JdbcTemplate(database);
    static final DataSourceTransactionManager manager = new DataSourceTransactionManager(database);
    static final TransactionTemplate transactionTemplate = new TransactionTemplate(manager);

    public interface Payments {
        String pay(String order) throws InterruptedException;
    }

    public static class Recipe implements Payments {
        // RECIPE
    }

    static String charge(String order, Grant grant) {
        String name = "orders/" + order;
        jdbc.update("INSERT INTO payments VALUES (?)", order);
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronizationAdapter() {
            @Override
            public void afterCommit() {
                System.out.println("committed: holders " + unchecked(() -> client.holders(name)).size());
            }
        });
        if (order.equals("declined")) {
            throw new IllegalArgumentException("the card was declined");
        }
        if (order.equals("lost")) {
            var command = new ProcessBuilder("sidelock", "force-release", name, "--token", "" + grant.token(),
                "--message", "test");
            unchecked(() -> command.start().waitFor() == 0 && grant.awaitLoss(Duration.ofMinutes(1)));
        }
        return "receipt";
    }

    static <T> T unchecked(Callable<T> call) {
        try {
            return call.call();
        } catch (RuntimeException e) {
            throw e;
        } catch (Exception e) {
            throw new AssertionError(e);
        }
    }

    public static void main(String[] orders) throws Exception {
        LogManager.getLogManager().reset();
        // @EnableTransactionManagement creates the same proxy for a bean.
        var proxy = new ProxyFactory(new Recipe());
        proxy.addAdvice(new TransactionInterceptor(manager, new AnnotationTransactionAttributeSource()));
        var payments = (Payments) proxy.getProxy();
        jdbc.execute("CREATE TABLE payments (id VARCHAR)");
        for (String order : orders) {
            String outcome;
            try {
                outcome = order.equals("enclosed")
                    ? transactionTemplate.execute(status -> unchecked(() -> payments.pay(order)))
                    : payments.pay(order);
            } catch (RuntimeException e) {
                outcome = e.getClass().getSimpleName();
            }
            int rows = jdbc.queryForObject("SELECT count(*) FROM payments WHERE id = ?", Integer.class, order);
            client.tryLock("orders/" + order).orElseThrow().close();
            System.out.println(order + ": " + outcome + ", rows " + rows + ", lock free");
        }
        client.close();
    }
}
