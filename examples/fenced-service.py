#!/usr/bin/env python3
# Serves a single value on fence.sock and rejects writes that carry a stale fencing token.
# Run: ./fenced-service.py
import http.server, os, socketserver, sqlite3

db = sqlite3.connect("fenced.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS value (id INTEGER PRIMARY KEY, token INTEGER, text TEXT)")

# A single statement checks the token, records it and writes the value, so the write is atomic.
WRITE = """INSERT INTO value VALUES (1, ?, ?)
  ON CONFLICT (id) DO UPDATE SET token = excluded.token, text = excluded.text
  WHERE value.token <= excluded.token"""


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        token = self.headers.get("Fencing-Token", "")
        if not (token.isascii() and token.isdigit() and len(token) <= 16):
            self.respond(428, "missing or invalid Fencing-Token header")
        elif db.execute(WRITE, (int(token), text)).rowcount == 0:
            self.respond(412, "stale fencing token")
        else:
            self.respond(200, "written")

    def respond(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode() + b"\n")

    def log_message(self, *_):
        pass


if os.path.exists("fence.sock"):
    os.remove("fence.sock")  # left over from an earlier run
with socketserver.UnixStreamServer("fence.sock", Handler) as server:
    print("listening", flush=True)
    server.serve_forever()
