"""Sends a request for each argument to the guide's Django view. See transactions_test.go."""

import logging
import subprocess
import sys

import django
import sidelock
from django.conf import settings
from django.db import connection, transaction
from django.http import HttpResponse
from django.test import Client
from django.urls import path

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db", "ATOMIC_REQUESTS": True}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", DATABASES={"default": database})
django.setup()
logging.disable()
client = sidelock.Client()

# RECIPE


def charge(order, grant):
    name = "orders/" + order
    connection.cursor().execute("INSERT INTO payments VALUES (%s)", [order])
    transaction.on_commit(lambda: print("committed: holders", len(client.holders(name))))
    if order == "declined":
        raise ValueError("the card was declined")
    if order == "lost":
        subprocess.run(["sidelock", "force-release", name, "--token", str(grant.token), "--message", "test"],
                       check=True, capture_output=True)
        grant.wait()
    return "receipt"


# ATOMIC_REQUESTS applies to the first view, which calls the recipe.
urlpatterns = [path("enclosed", lambda request: pay(request, "enclosed")), path("<order>", pay)]
connection.cursor().execute("CREATE TABLE payments (id TEXT)")
for order in sys.argv[1:]:
    try:
        outcome = Client().post("/" + order).content.decode()
    except Exception as error:
        outcome = type(error).__name__
    (rows,) = connection.cursor().execute("SELECT count(*) FROM payments WHERE id = %s", [order]).fetchone()
    client.lock("orders/" + order, wait=0).release()
    print(f"{order}: {outcome}, rows {rows}, lock free")
