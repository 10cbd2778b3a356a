"""A consumer with a common bug: it commits records that are still in its work queue."""

import os
import signal
import threading
from collections import deque

from confluent_kafka import Consumer

BACKLOG = 20


def main() -> None:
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
    queue: deque[str] = deque()
    while not stopping.is_set():
        records = [m.value().decode() for m in consumer.consume(100, 0.2) if not m.error()]
        if records:
            consumer.commit(asynchronous=False)  # The bug: this belongs after the processing.
            queue.extend(records)
        while len(queue) > BACKLOG:
            print("billed", queue.popleft(), flush=True)
    for record in queue:
        print("billed", record, flush=True)
    consumer.close()


if __name__ == "__main__":
    main()
