"""Prints "TOPIC OFFSET KEY VALUE" for each record of partition 0. Usage: read.py CLIENT BROKERS TOPIC..."""
import asyncio
import sys
import threading
from typing import Optional

lock = threading.Lock()


def write(line: bytes) -> None:
    with lock:
        sys.stdout.buffer.write(line + b"\n")
        sys.stdout.buffer.flush()


def show(topic: str, offset: int, key: bytes, value: Optional[bytes]) -> None:
    write(b"%s %d %s %s" % (topic.encode(), offset, key, b"NULL" if value is None else value))


def confluent(brokers: str, topics: list[str]) -> None:
    from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "confluent", "enable.auto.commit": False,
                         "enable.partition.eof": True, "auto.offset.reset": "error"})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in topics])
    while True:
        m = consumer.poll()
        if not m.error():
            show(m.topic(), m.offset(), m.key(), m.value())
        elif m.error().code() == KafkaError._PARTITION_EOF:
            write(b"%s end" % m.topic().encode())
        else:
            print(m.error(), file=sys.stderr)


def kafka_python(brokers: str, topics: list[str]) -> None:
    from kafka import KafkaConsumer, TopicPartition
    consumer = KafkaConsumer(bootstrap_servers=brokers.split(","), auto_offset_reset="earliest", api_version_auto_timeout_ms=60000)
    consumer.assign([TopicPartition(topic, 0) for topic in topics])
    for m in consumer:
        show(m.topic, m.offset, m.key, m.value)


def aiokafka(brokers: str, topics: list[str]) -> None:
    from aiokafka import AIOKafkaConsumer, TopicPartition

    async def read() -> None:
        async with AIOKafkaConsumer(bootstrap_servers=brokers, auto_offset_reset="earliest", isolation_level="read_committed") as consumer:
            consumer.assign([TopicPartition(topic, 0) for topic in topics])
            async for m in consumer:
                show(m.topic, m.offset, m.key, m.value)

    asyncio.run(read())


def pykafka(brokers: str, topics: list[str]) -> None:
    from pykafka import KafkaClient

    def read(topic: str) -> None:
        client = KafkaClient(hosts=brokers)
        # Without compacted_topic, pykafka drops every record that follows a gap in the offsets.
        for m in client.topics[topic.encode()].get_simple_consumer(compacted_topic=True, fetch_wait_max_ms=500):
            show(topic, m.offset, m.partition_key, m.value)

    threads = [threading.Thread(target=read, args=(topic,)) for topic in topics]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


{"confluent": confluent, "kafka-python": kafka_python, "aiokafka": aiokafka, "pykafka": pykafka}[sys.argv[1]](sys.argv[2], sys.argv[3:])
