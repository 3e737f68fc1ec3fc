# Demonstrates a lock for each order, a job that runs once a day, and leader election.
# Run: PYTHONPATH=../sdk/python python3 shop.py pay|report|mail
import datetime
import sys
import time

from sidelock import Held, lock, on_leading


def pay(order):
    # Raises Held if another process is already paying this order.
    with lock(f"order-{order}", wait=0) as grant:
        # Check that the order is still unpaid, then pay it.
        print("paying order", order, "token", grant.token)


def report():
    # Raises Held if today's round has already completed or failed.
    with lock("report", round=str(datetime.date.today())):
        print("reporting", flush=True)


def send_mail(leadership):
    while True:
        print("sending mail, token", leadership.token, flush=True)
        time.sleep(1)


try:
    if sys.argv[1] == "pay":
        pay(17)
    elif sys.argv[1] == "mail":
        on_leading("mailer", send_mail)  # campaigns again if leadership is lost
    else:
        report()
except Held as error:
    print("not started:", error)
    sys.exit(0 if error.code == "round_done" else 75)
