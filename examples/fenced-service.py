#!/usr/bin/env python3
# Stores one value, which only the newest holder of a lock may set. It listens on fence.sock.
# Run: ./fenced-service.py
import http.server, os, socketserver, sqlite3

db = sqlite3.connect("fenced.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS value (id INTEGER PRIMARY KEY, token INTEGER, text TEXT)")

# Checks the token, records it and writes the value atomically.
WRITE = """INSERT INTO value VALUES (1, ?, ?)
  ON CONFLICT (id) DO UPDATE SET token = excluded.token, text = excluded.text
  WHERE value.token <= excluded.token"""


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        token = self.headers.get("Fencing-Token", "")
        if not (token.isascii() and token.isdigit() and len(token) <= 16):
            self.answer(428, "send a Fencing-Token")
        elif db.execute(WRITE, (int(token), text)).rowcount == 0:
            self.answer(412, "a greater token has been here")
        else:
            self.answer(200, "written")

    def answer(self, status, text):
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
