"""Writes and reads records through Celery and through a durable queue."""

import sys

from tasks import app, reverse

QUEUE = "orders"


def submit(record):
    """Runs a task whose ID and result are both the record."""
    reverse.apply_async([record[::-1]], task_id=record).get(timeout=120)


def results(*records):
    for record in records:
        print(app.AsyncResult(record).result)


def publish(record):
    with app.connection() as connection, connection.SimpleQueue(QUEUE) as queue:
        queue.put(record, delivery_mode="persistent")


def peek():
    """Prints the queue's messages. They are not acknowledged, so they stay in the queue."""
    with app.connection() as connection, connection.SimpleQueue(QUEUE) as queue:
        for _ in range(queue.qsize()):
            print(queue.get_nowait().payload)


if __name__ == "__main__":
    commands = {"submit": submit, "results": results, "publish": publish, "peek": peek}
    commands[sys.argv[1]](*sys.argv[2:])
