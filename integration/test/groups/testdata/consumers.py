"""Runs one consumer for each argument after the library's name. lag_clients_test.go describes the arguments."""
import os
import signal
import sys
import threading
import time


def announce():
    os.write(1, b"ready\n")


def process(script, processed):
    time.sleep(int(script.get("workMs", 0)) / 1000)
    if processed == int(script.get("hangAfter", -1)):
        threading.Event().wait()
    if processed == int(script.get("freezeAfter", -1)):
        os.kill(os.getpid(), signal.SIGSTOP)


def librdkafka(settings, script):
    from confluent_kafka import Consumer, TopicPartition

    topic, consumer = script["topic"], Consumer(settings)
    if "assign" in script:
        consumer.assign([TopicPartition(topic, n) for n in consumer.list_topics(topic).topics[topic].partitions])
    else:
        consumer.subscribe([topic])
    processed, announced = 0, False
    while processed != int(script.get("stopAfter", -1)):
        record = consumer.poll(1)
        if not announced and consumer.assignment():
            announced = True
            announce()
        if record is None or record.error():
            continue
        if record.partition() == 0 and record.offset() == int(script.get("crashAt", -1)):
            os.execv(sys.executable, [sys.executable] + sys.argv)  # as after a crash, the group gets no LeaveGroup
        processed += 1
        process(script, processed)
        if processed == int(script.get("pauseAfter", -1)):
            consumer.pause([TopicPartition(topic, 0)])
        if script.get("commit") == "last":
            consumer.commit(offsets=[TopicPartition(topic, record.partition(), record.offset())])
    consumer.close()


def kafka_python(settings, script):
    from kafka import KafkaConsumer, TopicPartition

    arguments = {key.replace(".", "_"): int(value) if value.isdigit() else value for key, value in settings.items()}
    consumer = KafkaConsumer(script["topic"], api_version=(2, 5), **arguments)  # its version probe gives up after 2 s
    while not consumer.assignment():
        consumer.poll(1000)
    announce()
    for processed, _ in enumerate(consumer, 1):
        process(script, processed)
        if processed == int(script.get("pauseAfter", -1)):
            consumer.pause(TopicPartition(script["topic"], 0))


def fail(failure):
    threading.__excepthook__(failure)
    os._exit(1)


threading.excepthook = fail
for argument in sys.argv[2:]:
    pairs = dict(word.split("=", 1) for word in argument.split())
    parts = [{key: value for key, value in pairs.items() if ("." in key) == dotted} for dotted in (True, False)]
    threading.Thread(target={"librdkafka": librdkafka, "kafka-python": kafka_python}[sys.argv[1]], args=parts).start()
threading.Event().wait()
