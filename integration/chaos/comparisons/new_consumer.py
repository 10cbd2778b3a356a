"""A librdkafka consumer that prints each record. Arguments such as group.protocol=consumer are client settings.

With the argument --hang, it stops polling for 40 s once the file $RUN_DIR/hang exists. Its heartbeats continue.
"""

import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaError, KafkaException

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
settings = dict(argument.split("=", 1) for argument in sys.argv if "=" in argument)
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BROKERS"], "group.id": os.environ["KAFKA_GROUP"], **settings})
consumer.subscribe(os.environ["KAFKA_TOPIC"].split(","))
will_hang = "--hang" in sys.argv
while not stopping.is_set():
    if will_hang and os.path.exists(os.path.join(os.environ["RUN_DIR"], "hang")):
        will_hang = False
        stopping.wait(40)
    message = consumer.poll(0.2)
    if message is None:
        continue
    error = message.error()
    if error is None:
        print(message.value().decode(), flush=True)
    elif error.fatal() or error.code() == KafkaError._FATAL:
        raise KafkaException(error)
consumer.close()
