"""Sends 50 records a second, and prints the outcome of each. Arguments such as acks=1 are client settings.

With the argument --careless, it has a common bug: it takes a queued record for a sent one.
"""

import os
import signal
import sys
import threading
import uuid

from confluent_kafka import KafkaError, Message, Producer


def report(error: KafkaError | None, message: Message) -> None:
    print("failed" if error else "sent", message.value().decode(), flush=True)


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
settings = dict(argument.split("=", 1) for argument in sys.argv if "=" in argument)
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BROKERS"], **settings})
while not stopping.wait(0.02):
    value = f"event={uuid.uuid4().hex}"
    if "--careless" in sys.argv:
        producer.produce(os.environ["KAFKA_TOPIC"], value, key=value)
        print("sent", value, flush=True)
    else:
        producer.produce(os.environ["KAFKA_TOPIC"], value, key=value, on_delivery=report)
    producer.poll(0)
producer.flush(20)
