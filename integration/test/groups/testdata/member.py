"""pykafka's balanced consumer. See library in liveness_members_test.go for the protocol.

The application replaces a consumer that fails or loses its session, and keeps its KafkaClient.
"""

import itertools
import logging
import os
import sys
import threading

from kazoo.client import KazooState
from pykafka import KafkaClient

brokers, zookeeper, group, member, topic, session_ms, commit_ms = sys.argv[1:]
leaving = threading.Event()


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())


class FailedRebalances(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if "to acquire partition" in record.getMessage():
            report("failed")


def await_end_of_input() -> None:
    sys.stdin.read()
    leaving.set()


def consume(client: KafkaClient, consumer_id: str) -> None:
    consumer = client.topics[topic.encode()].get_balanced_consumer(
        group.encode(),
        zookeeper_connect=zookeeper,
        zookeeper_connection_timeout_ms=int(session_ms),
        auto_commit_enable=True,
        auto_commit_interval_ms=int(commit_ms),
        consumer_timeout_ms=200,
        auto_start=False,
    )
    consumer._consumer_id = consumer_id.encode()  # a random ID would vary the assignment
    expired = threading.Event()
    try:
        consumer.start()
        consumer._zookeeper.add_listener(lambda state: expired.set() if state == KazooState.LOST else None)
        while not leaving.is_set() and not expired.is_set():
            if message := consumer.consume():
                report(f"record {topic} {message.partition_id} {message.offset}")
            consumer._raise_worker_exceptions()  # consume() hides a failed rebalance
    finally:
        try:
            consumer.stop()
        finally:
            consumer._zookeeper.stop()  # stop() skips this if its commit fails


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    logging.getLogger("pykafka.balancedconsumer").addHandler(FailedRebalances())
    report("ready")
    sys.stdin.readline()
    threading.Thread(target=await_end_of_input, daemon=True).start()
    client = KafkaClient(hosts=brokers)
    for life in itertools.count():
        try:
            consume(client, f"host:{member}-{life}")
        except Exception:
            logging.exception("replacing the consumer")
        if leaving.wait(0.2):
            return


main()
