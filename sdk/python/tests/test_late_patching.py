"""Tests of a client that is created before gevent's monkey-patching, as with `gunicorn --preload -k gevent`."""

import asyncio
import contextlib
import os
import ssl
import subprocess
import tempfile
import textwrap
import threading
import urllib.parse

from support import TIMEOUT, TestCase


class LatePatchingTest(TestCase):
    def run_patched(self, script, arguments=""):
        return self.run_script(textwrap.dedent(f"""
            import gc, sys, warnings, support, sidelock
            client, name = sidelock.Client({arguments}), sys.argv[1]
            import gevent.monkey, gevent.pool
            warnings.simplefilter("ignore", gevent.monkey.MonkeyPatchWarning)  # ssl is already imported
            gevent.monkey.patch_all()
        """) + textwrap.dedent(script), "/usr/bin/python3")

    def test_released_locks_are_freed(self):
        self.run_patched("""
            def request(number):
                with client.lock(f"{name}-{number % 4}"):
                    gevent.sleep(0.001)

            def count_holds():
                gc.collect()
                return sum(isinstance(item, sidelock._hold.Hold) for item in gc.get_objects())

            gevent.pool.Pool(16).map(request, range(200))
            client.close()
            support.eventually(lambda: count_holds() == 0)
        """, "unavailable_timeout=60")

    def test_io_greenlets_do_not_share_a_batch_of_wakeups(self):
        self.run_patched("""
            def dispatch():
                with sidelock._sync.batched_wakeups():
                    gevent.sleep(0)  # as when an on_lost callback starts

            gevent.joinall([gevent.spawn(dispatch), gevent.spawn(dispatch)], raise_error=True)
        """)

    def test_tls_connection(self):
        port, ca_file = self.start_tls_proxy()
        words = self.run_patched("""
            with client.lock(name) as grant:
                grant.save("saved")
                print(grant.load().decode())
        """, f"'https://localhost:{port}', ca_file={ca_file!r}, unavailable_timeout=30")
        self.assertEqual(words, ["saved"])

    def start_tls_proxy(self):
        """Returns the port of a proxy that terminates TLS for the sidecar, and the file of its certificate."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        cert, key = os.path.join(directory.name, "cert.pem"), os.path.join(directory.name, "key.pem")
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-out", cert,
             "-keyout", key, "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"],
            check=True, capture_output=True,
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(cert, key)
        sidecar = urllib.parse.urlsplit(os.environ["SIDELOCK_SERVER"])

        async def forward(reader, writer):
            with contextlib.suppress(OSError), contextlib.closing(writer):
                while data := await reader.read(65536):
                    writer.write(data)

        async def serve(reader, writer):
            upstream_reader, upstream_writer = await asyncio.open_connection(sidecar.hostname, sidecar.port)
            await asyncio.gather(forward(reader, upstream_writer), forward(upstream_reader, writer))

        async def stop():
            server.close()
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})

        loop = asyncio.new_event_loop()
        server = loop.run_until_complete(asyncio.start_server(serve, "127.0.0.1", 0, ssl=context))
        thread = threading.Thread(target=loop.run_forever, daemon=True)
        thread.start()
        self.addCleanup(loop.close)
        self.addCleanup(thread.join)
        self.addCleanup(loop.call_soon_threadsafe, loop.stop)
        self.addCleanup(lambda: asyncio.run_coroutine_threadsafe(stop(), loop).result(TIMEOUT))
        return server.sockets[0].getsockname()[1], cert
