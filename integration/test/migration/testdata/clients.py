"""Usage: clients.py BROKERS RELEASE. A librdkafka producer and consumer that print the lines that ledger_test.go reads."""

from __future__ import annotations

import itertools
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer


def report(kind: str, name: str, message: Message) -> None:
    print(kind, name, message.topic(), message.partition(), message.offset(), message.value().decode(), flush=True)


def delivered(error: KafkaError | None, message: Message) -> None:
    if error is not None:
        print("send failed:", error, file=sys.stderr)
    elif message.offset() is not None:  # a duplicate may be acknowledged without its offset
        report("acked", "librdkafka-producer", message)


def main(brokers: str, release: str) -> None:
    common: dict[str, object] = {"bootstrap.servers": brokers, "reconnect.backoff.max.ms": 1000, "topic.metadata.refresh.interval.ms": 5000}
    if release.startswith(("0.8", "0.9")):
        common |= {"api.version.request": False, "broker.version.fallback": release}
    idempotent = not release.startswith("0.")
    producer = Producer(common | {"enable.idempotence": idempotent, "acks": "all", "message.timeout.ms": 600000})
    consumer = None
    if not release.startswith("0.8"):
        consumer = Consumer(common | {"group.id": "librdkafka-consumer", "auto.offset.reset": "earliest",
                                      "auto.commit.interval.ms": 500, "session.timeout.ms": 10000})
        consumer.subscribe(["events"])
    for n in itertools.count():
        if len(producer) < 10:
            value = f"librdkafka-{time.time_ns()}" + ("-once" if idempotent else "")
            try:
                producer.produce("events", value, partition=n % 3, on_delivery=delivered)
            except KafkaException as refused:  # a starting Kafka knows no topics until its controller sends them
                if refused.args[0].code() not in (KafkaError._UNKNOWN_TOPIC, KafkaError._UNKNOWN_PARTITION):
                    raise
                print("send refused:", refused, file=sys.stderr)
        time.sleep(0.1)
        producer.poll(0)
        for message in consumer.consume(1000, 0) if consumer is not None else []:
            if message.error() is None:
                report("read", "librdkafka-consumer", message)
            else:
                print("consumer:", message.error(), file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
