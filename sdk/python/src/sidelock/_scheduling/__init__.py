"""What sidelock.celery and sidelock.apscheduler have in common."""
