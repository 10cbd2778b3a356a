"""A correct consumer: it commits records after it has processed them."""

import os
import signal
import sys
import threading
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException


def consume(process: Callable[[list[str]], None]) -> None:
    """Passes each batch of values to process until SIGTERM.

    With the argument --commit-first, it has the bug of commit_first.py: 150 committed records wait in a queue.
    """
    backlog = 150 if "--commit-first" in sys.argv else 0
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    consumer = Consumer({
        "bootstrap.servers": os.environ["KAFKA_BROKERS"],
        "group.id": os.environ["KAFKA_GROUP"],
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 1000,
    })
    consumer.subscribe([os.environ["KAFKA_TOPIC"]])
    queue: list[str] = []
    while not stopping.is_set():
        values = [m.value().decode() for m in consumer.consume(100, 0.2) if not m.error()]
        if not values:
            continue
        queue += values
        ready = max(0, len(queue) - backlog)
        process(queue[:ready])
        del queue[:ready]
        try:
            consumer.commit(asynchronous=False)
        except KafkaException as error:
            print("the next commit will cover this one:", error, file=sys.stderr)
    process(queue)
    consumer.close()
