"""Bills binary orders, whose last byte is their number, over SASL and TLS."""
import os, signal, threading
from confluent_kafka import Consumer

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
consumer = Consumer({
    "bootstrap.servers": os.environ["KAFKA_BROKERS"],
    "group.id": os.environ["KAFKA_GROUP"],
    "auto.offset.reset": "earliest",
    "auto.commit.interval.ms": 500,
    "security.protocol": os.environ["KAFKA_SECURITY_PROTOCOL"],
    "ssl.ca.location": os.environ["KAFKA_SSL_CA"],
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": os.environ["KAFKA_SASL_USERNAME"],
    "sasl.password": os.environ["KAFKA_SASL_PASSWORD"],
})
consumer.subscribe([os.environ["KAFKA_TOPIC"]])
with open(os.path.join(os.environ["RUN_DIR"], "bills"), "a", buffering=1) as bills:
    while not stopping.is_set():
        for message in consumer.consume(100, 0.2):
            if not message.error():
                order = f"order-{message.value()[-1]:04d}"
                print(order, file=bills)
                print("billed", order)
consumer.close()
