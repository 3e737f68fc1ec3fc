"""Tests of copying and pickling."""

import asyncio
import copy
import gc
import itertools
import multiprocessing
import os
import pathlib
import pickle
import tempfile
import threading
from unittest import mock

from support import TIMEOUT, TestCase, eventually, lock_state

import sidelock


def round_trip(value):
    return pickle.loads(pickle.dumps(value))


COPIERS = copy.copy, copy.deepcopy, round_trip


def use_lock(client, name):
    """Returns the owner as which a client of either kind holds the lock."""

    async def use_async():
        async with client.lock(name, wait=TIMEOUT):
            return lock_state(name)["holders"][0]["owner"]

    if isinstance(client, sidelock.AsyncClient):
        return asyncio.run(use_async())
    with client.lock(name, wait=TIMEOUT):
        return lock_state(name)["holders"][0]["owner"]


def count_resources():
    gc.collect()
    return len(os.listdir("/dev/fd")), threading.active_count()


class CopyTest(TestCase):
    def test_copy_is_a_new_client_with_the_same_arguments(self):
        client = self.new_client(owner="web-0")
        with client.lock(self.name + "-held") as grant:
            for original, copier in itertools.product((client, client.aio), COPIERS):
                with self.subTest(original=original, copier=copier):
                    clone = copier(original)
                    self.assertIs(type(clone), type(original))
                    self.assertEqual(use_lock(clone, self.name), "web-0")
                    clone.close() if original is client else asyncio.run(clone.aclose())
                    grant.check()
        client.close()
        for copier in COPIERS:
            self.assertEqual(use_lock(copier(client), self.name), "web-0")

    def test_copy_takes_no_key_from_the_environment_of_the_original(self):
        with mock.patch.dict(os.environ, SIDELOCK_API_KEY="parent-secret"):
            client = self.new_client()
            self.assertNotIn(b"parent-secret", pickle.dumps([client, client.aio]))
        with mock.patch.dict(os.environ, SIDELOCK_API_KEY="worker-secret"):
            for copier in COPIERS:
                self.assertEqual(copier(client)._core.endpoint.authorization(), "Bearer worker-secret")
                clone = copier(self.new_client(api_key="given"))
                self.assertEqual(clone._core.endpoint.authorization(), "Bearer given")

    def test_copy_reads_the_same_file_from_another_directory(self):
        with tempfile.TemporaryDirectory() as directory:
            pathlib.Path(directory, "key").write_text("from-file")
            previous = os.getcwd()
            os.chdir(directory)
            try:
                client = self.new_client(api_key_file="key")
            finally:
                os.chdir(previous)
            self.assertEqual(round_trip(client)._core.endpoint.authorization(), "Bearer from-file")

    def test_clients_of_pool_tasks_leak_nothing(self):
        with multiprocessing.get_context("spawn").Pool(1) as pool:

            def call(function, *args):  # a worker that fails to unpickle its task never responds
                return pool.apply_async(function, args).get(TIMEOUT)

            call(use_lock, self.client, self.name)
            with self.client.lock(self.name + "-held"):
                for client in 5 * [self.client, self.client.aio]:
                    self.assertTrue(call(use_lock, client, self.name).endswith(f":{call(os.getpid)}"))
            eventually(lambda: call(count_resources)[1] == 1)
            idle = call(count_resources)
            for client in self.client, self.client.aio:
                call(use_lock, client, self.name)
            eventually(lambda: call(count_resources) == idle)

    def assert_not_copyable(self, handle, advice):
        for copier in COPIERS:
            with self.subTest(handle=handle, copier=copier):
                self.assertRaisesRegex(TypeError, "cannot be copied or pickled.*" + advice, copier, handle)

    def test_handles_cannot_be_copied(self):
        for acquire in self.client.lock, self.client.campaign:
            with acquire(self.name) as grant:
                self.assert_not_copyable(grant, "grant.token")
        self.assert_not_copyable(self.client.leader_loop(self.name, print), "pass the client")
        self.assert_not_copyable(self.client.observe(self.name), "pass the client")

    def test_async_handles_cannot_be_copied(self):
        async def main():
            pending = self.client.aio.lock(self.name)
            self.assert_not_copyable(pending, "pass the client")
            async with pending as grant:
                self.assert_not_copyable(grant, "grant.token")
            self.assert_not_copyable(self.client.aio.observe(self.name), "pass the client")

        asyncio.run(main())
