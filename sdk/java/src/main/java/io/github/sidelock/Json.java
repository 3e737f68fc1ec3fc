package io.github.sidelock;

import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Encodes and decodes JSON as maps, lists, strings, longs, doubles, booleans and null. */
final class Json {
    private static final int MAX_DEPTH = 32;

    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    static String encode(Object value) {
        var out = new StringBuilder(192);
        append(out, value);
        return out.toString();
    }

    private static void append(StringBuilder out, Object value) {
        if (value instanceof String string) {
            appendString(out, string);
        } else if (value instanceof Map<?, ?> map) {
            var separator = "";
            out.append('{');
            for (var entry : map.entrySet()) {
                appendString(out.append(separator), (String) entry.getKey());
                append(out.append(':'), entry.getValue());
                separator = ",";
            }
            out.append('}');
        } else if (value instanceof List<?> list) {
            var separator = "";
            out.append('[');
            for (var element : list) {
                append(out.append(separator), element);
                separator = ",";
            }
            out.append(']');
        } else {
            out.append(value);
        }
    }

    private static void appendString(StringBuilder out, String string) {
        out.append('"');
        for (int i = 0; i < string.length(); i++) {
            char c = string.charAt(i);
            if (c == '"' || c == '\\') {
                out.append('\\').append(c);
            } else if (c < ' ' && "\b\f\n\r\t".indexOf(c) >= 0) { // the long form could overflow a line
                out.append('\\').append("bfnrt".charAt("\b\f\n\r\t".indexOf(c)));
            } else if (c < ' ') {
                out.append(c < 16 ? "\\u000" : "\\u00").append(Integer.toHexString(c));
            } else {
                out.append(c);
            }
        }
        out.append('"');
    }

    static Object decode(String text) throws ProtocolException {
        var parser = new Json(text);
        try {
            var value = parser.readValue(0);
            if (text.substring(parser.position).isBlank()) {
                return value;
            }
        } catch (IndexOutOfBoundsException | NumberFormatException e) {
            // The text is truncated, or has an invalid number or escape sequence.
        }
        throw parser.syntaxError();
    }

    private Object readValue(int depth) throws ProtocolException {
        if (depth > MAX_DEPTH) {
            throw syntaxError();
        }
        return switch (peek()) {
            case '{' -> readObject(depth);
            case '[' -> readArray(depth);
            case '"' -> readString();
            case 't' -> readLiteral("true", true);
            case 'f' -> readLiteral("false", false);
            case 'n' -> readLiteral("null", null);
            default -> readNumber();
        };
    }

    private Map<String, Object> readObject(int depth) throws ProtocolException {
        var object = new HashMap<String, Object>();
        expect('{');
        if (!accept('}')) {
            do {
                var key = readString();
                expect(':');
                object.put(key, readValue(depth + 1));
            } while (accept(','));
            expect('}');
        }
        return object;
    }

    private List<Object> readArray(int depth) throws ProtocolException {
        var array = new ArrayList<Object>();
        expect('[');
        if (!accept(']')) {
            do {
                array.add(readValue(depth + 1));
            } while (accept(','));
            expect(']');
        }
        return array;
    }

    private String readString() throws ProtocolException {
        expect('"');
        var out = new StringBuilder();
        for (char c; (c = text.charAt(position++)) != '"'; ) {
            if (c != '\\') {
                out.append(c);
            } else if ((c = text.charAt(position++)) == 'u') {
                out.append((char) Integer.parseInt(text, position, position + 4, 16));
                position += 4;
            } else {
                out.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(c)));
            }
        }
        return out.toString();
    }

    private Object readNumber() {
        int start = position;
        boolean integer = true;
        for (; position < text.length() && "0123456789-+.eE".indexOf(text.charAt(position)) >= 0; position++) {
            integer &= ".eE".indexOf(text.charAt(position)) < 0;
        }
        if (integer && position - start < 19) {
            return Long.parseLong(text, start, position, 10);
        }
        return Double.parseDouble(text.substring(start, position));
    }

    private Object readLiteral(String literal, Object value) throws ProtocolException {
        if (!text.startsWith(literal, position)) {
            throw syntaxError();
        }
        position += literal.length();
        return value;
    }

    private char peek() {
        while (text.charAt(position) <= ' ') {
            position++;
        }
        return text.charAt(position);
    }

    private boolean accept(char c) {
        if (peek() != c) {
            return false;
        }
        position++;
        return true;
    }

    private void expect(char c) throws ProtocolException {
        if (!accept(c)) {
            throw syntaxError();
        }
    }

    private ProtocolException syntaxError() {
        return new ProtocolException("response is not valid JSON at offset " + position);
    }
}
