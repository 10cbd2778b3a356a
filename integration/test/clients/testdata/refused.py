"""The Python producers of refused_first_batch_test.go, which describes the arguments and the output."""

import asyncio
import sys
import time
from collections.abc import Iterator

from aiokafka import AIOKafkaProducer
from confluent_kafka import KafkaError, Message, Producer


def records(refusal: str) -> Iterator[tuple[bytes | None, bytes, int]]:
    for i in range(6):
        fault = refusal if i == 0 else ""
        key = None if fault == "no-key" else b"%d" % i
        timestamp = 1 if fault == "timestamp" else int(time.time() * 1000)
        yield key, bytes(20000 if fault == "too-large" else 9000), timestamp


def with_librdkafka(brokers: str, topic: str, refusal: str) -> list[int]:
    acknowledged: list[int] = []

    def delivered(error: KafkaError | None, message: Message) -> None:
        if error is None:
            acknowledged.append(int(message.key() or 0))

    producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "batch.num.messages": 1})
    for key, value, timestamp in records(refusal):
        producer.produce(topic, value, key, partition=0, timestamp=timestamp, on_delivery=delivered)
    print("sent", refusal, flush=True)
    producer.flush(30)
    return sorted(acknowledged)


async def with_aiokafka(brokers: str, topic: str, refusal: str) -> list[int]:
    async with AIOKafkaProducer(bootstrap_servers=brokers, enable_idempotence=True) as producer:
        print("sent", refusal, flush=True)  # send blocks while an earlier batch is retried
        sent = [await producer.send(topic, value, key, 0, timestamp) for key, value, timestamp in records(refusal)]
        results = await asyncio.gather(*sent, return_exceptions=True)
    return [i for i, result in enumerate(results) if not isinstance(result, Exception)]


def main(client: str, brokers: str, prefix: str, *refusals: str) -> None:
    for refusal in refusals:
        if client == "aiokafka":
            acknowledged = asyncio.run(with_aiokafka(brokers, prefix + refusal, refusal))
        else:
            acknowledged = with_librdkafka(brokers, prefix + refusal, refusal)
        print("acknowledged", refusal, "".join(map(str, acknowledged)), flush=True)


main(*sys.argv[1:])
