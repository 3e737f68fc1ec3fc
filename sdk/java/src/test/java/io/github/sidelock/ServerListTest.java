package io.github.sidelock;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import java.net.InetAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import org.junit.Rule;
import org.junit.Test;
import org.junit.rules.Timeout;

/** Tests the lookups and the order of a server list. The conformance test covers its syntax and the failover. */
public class ServerListTest {
    @Rule public final Timeout timeout = Timeout.seconds(60);

    private static Resolver newResolver(Resolver.NameService nameService, String... hosts) {
        return new Resolver(Stream.of(hosts).map(host -> URI.create("http://" + host)).toList(), nameService);
    }

    private static List<String> hosts(List<Address> addresses) {
        return addresses.stream().map(address -> address.url().getHost()).toList();
    }

    @Test
    public void lookupThatHangsDoesNotBlockOtherEntries() throws Exception {
        var testEnded = new Promise<Void>();
        var resolver = newResolver(host -> {
            if (host.equals("hung")) {
                testEnded.awaitUninterruptibly(BootClock.FOREVER);
            }
            return InetAddress.getAllByName("127.0.0.1");
        }, "hung", "good");
        try {
            assertEquals(List.of("good"), hosts(resolver.resolve()));
        } finally {
            testEnded.complete(null);
        }
    }

    @Test
    public void entriesTakeTurnsAndOutliveAnOutageOfDns() throws Exception {
        var down = new AtomicBoolean(true);
        var resolver = newResolver(host -> {
            if (down.get()) {
                throw new UnknownHostException(host);
            }
            return new InetAddress[] {InetAddress.getByName("::1"), InetAddress.getByName("127.0.0.1")};
        }, "a", "b");
        assertEquals("a; b", assertThrows(UnknownHostException.class, resolver::resolve).getMessage());
        down.set(false);
        while (resolver.resolve().size() < 4) {
            Thread.yield(); // on a busy machine, a lookup can be too slow for the first call
        }
        down.set(true);
        assertEquals(List.of("a", "b", "a", "b"), hosts(resolver.resolve()));
    }

    @Test
    public void onlyAListOfLoopbackEntriesHasAlternatives() {
        assertFalse(new Endpoint("127.0.0.1:1", null, null, null).hasAlternatives());
        assertTrue(new Endpoint("127.0.0.1:1,127.0.0.1:2", null, null, null).hasAlternatives());
    }
}
