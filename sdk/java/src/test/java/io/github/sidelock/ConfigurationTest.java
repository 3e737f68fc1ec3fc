package io.github.sidelock;

import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.junit.Test;
import org.junit.function.ThrowingRunnable;

public class ConfigurationTest {
    @Test
    public void invalidSettingsAreRejected() {
        for (var build : List.<ThrowingRunnable>of(
                () -> LockOptions.builder().ttl(Duration.ofMillis(30)),
                () -> LockOptions.builder().maxWait(Duration.ofSeconds(-1)),
                () -> LockOptions.builder().grace(Duration.ofSeconds(8)).build(),
                () -> LockOptions.builder().limit(0),
                () -> LockOptions.builder().limit(2).shared().build(),
                () -> LockOptions.builder().maxAttempts(2).build(),
                () -> SidelockClient.builder().server("unix:///run/sidelock.sock").build(),
                () -> SidelockClient.builder().apiKey("key\r\nHost: other").build(),
                () -> SidelockClient.builder().apiKeyFile(Path.of("missing")).build(),
                () -> SidelockClient.builder().server("https://localhost").caFile(Path.of("pom.xml")).build())) {
            assertThrows(InvalidRequestException.class, build);
        }
    }

    @Test
    public void versionMatchesThePom() throws Exception {
        assertTrue(Files.readString(Path.of("pom.xml")).contains("\n  <version>" + SidelockClient.VERSION + "<"));
    }
}
