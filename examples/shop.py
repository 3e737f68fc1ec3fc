# Pays orders, writes a report on one of several machines, and sends mail from one of them.
# Run: PYTHONPATH=../sdk/python python3 shop.py pay|report|mail
import datetime
import sys
import time

from sidelock import Held, lock, on_leading


def pay(order):
    with lock(f"order-{order}", wait=0) as grant:  # raises Held if another process has it
        # If the order is still unpaid:
        print("paying order", order, "token", grant.token)


def report():
    with lock("report", round=str(datetime.date.today())):  # raises Held if done or failed
        print("reporting", flush=True)


def send_mail(leadership):
    while True:
        print("sending mail, token", leadership.token, flush=True)
        time.sleep(1)


try:
    if sys.argv[1] == "pay":
        pay(17)
    elif sys.argv[1] == "mail":
        on_leading("mailer", send_mail)  # campaigns again after a loss
    else:
        report()
except Held as error:
    print("not started:", error)
    sys.exit(0 if error.code == "round_done" else 75)
