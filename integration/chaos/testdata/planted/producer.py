"""A producer that waits for each acknowledgement. Its argument, if any, names a bug to plant."""
import os, signal, sys, threading, uuid
from confluent_kafka import Producer

bug = "".join(sys.argv[1:])
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BROKERS"], "enable.idempotence": bug != "not-idempotent"})


def report(error, message):
    print("failed" if error else "sent", message.value().decode())


limit = -1  # none; the bug spares the first send, which also connects
while not stopping.wait(0.2):
    producer.produce(os.environ["KAFKA_TOPIC"], f"event={uuid.uuid4().hex}", on_delivery=report)
    if producer.flush(limit):
        raise TimeoutError("no acknowledgement")
    if bug == "short-timeout":
        limit = 2.5
