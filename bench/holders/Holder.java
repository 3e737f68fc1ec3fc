import io.github.sidelock.Grant;
import io.github.sidelock.SidelockClient;
import java.util.Arrays;
import java.util.concurrent.Executors;
import java.util.stream.IntStream;

/** Keeps locks for the benchmark. See startHolder in ../keep.go for the protocol. */
public final class Holder {
    public static void main(String[] args) throws Exception {
        var clients = Arrays.stream(args).skip(2)
            .map(address -> SidelockClient.builder().server("http://" + address).build()).toList();
        var pool = Executors.newFixedThreadPool(Integer.parseInt(args[1]));
        var grants = IntStream.range(0, Integer.parseInt(args[0])).mapToObj(number -> pool.submit(() -> {
            Grant grant = clients.get(number % clients.size()).lock("held-" + number);
            grant.detach();
            return grant;
        })).toList();
        pool.shutdown();
        while (System.in.read() == '\n') {
            for (var grant : grants) {
                grant.get().check();
            }
            System.out.println(grants.size());
        }
    }
}
