package io.github.sidelock;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertThrows;

import java.net.ProtocolException;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.junit.Test;

public class JsonTest {
    @Test
    public void roundTripPreservesValues() throws Exception {
        var value = Map.of("a\"\\\n\u001f", List.of(1763846400000041L, -1.5, true, "\u00e9\ud83d\udd12", Map.of()));
        assertEquals(value, Json.decode(Json.encode(value)));
    }

    @Test
    public void decodesEscapesAndWhitespace() throws Exception {
        assertEquals(Arrays.asList("<\t/", null), Json.decode(" [ \"\\u003c\\t\\/\" , null ]\n"));
    }

    @Test
    public void rejectsMalformedText() {
        for (var text : List.of("", "{", "{\"a\":1,}", "[1] 2", "\"\\x\"", "tru", "<html>", "[".repeat(100_000))) {
            assertThrows(ProtocolException.class, () -> Json.decode(text));
        }
    }
}
