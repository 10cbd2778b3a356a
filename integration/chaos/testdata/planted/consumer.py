"""A consumer that works in batches. Its argument, if any, names a bug to plant."""
import os, queue, re, signal, sys, threading, time
from confluent_kafka import Consumer, KafkaException, TopicPartition

bug = "".join(sys.argv[1:])
BACKLOG = 5  # records that wait for the next batch
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
topic = os.environ["KAFKA_TOPIC"]
consumer = Consumer({
    "bootstrap.servers": os.environ["KAFKA_BROKERS"],
    "group.id": os.environ["KAFKA_GROUP"],
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
    "session.timeout.ms": 25000,  # outlasts the stalls of a busy machine
    "heartbeat.interval.ms": 1000,
})
waiting, done, received, processed = [], {}, {}, set()
work, results = queue.Queue(), queue.Queue()
to_retry = None


def parse(value):
    return re.fullmatch(r"[\w-]+-\d{8}", value.decode())[0]


def worker():
    while True:
        message = work.get()
        try:
            record = parse(message.value())
        except (AttributeError, TypeError, ValueError):
            if bug == "dies-on-poison":  # only this thread ends, so the process looks healthy
                raise
            print("skipping the record at offset", message.offset(), file=sys.stderr)
        else:
            if record not in processed or bug == "not-idempotent":
                print("processed", record)
            processed.add(record)
        results.put(message)


def process(keep):
    while len(waiting) > keep:
        work.put(waiting.pop(0))
        while results.empty():
            if stopping.is_set() and not thread.is_alive():
                sys.exit()
            time.sleep(0.002 if thread.is_alive() else 0.5)
        message = results.get()
        done[message.partition()] = message.offset() + 1


def commit(positions):
    global to_retry
    offsets = [TopicPartition(topic, number, offset) for number, offset in positions.items()]
    if not offsets:
        return
    try:
        consumer.commit(offsets=offsets, asynchronous=False)
        if to_retry and to_retry[0].offset < offsets[0].offset:
            stale, to_retry = to_retry, None
            consumer.commit(offsets=stale, asynchronous=False)
    except KafkaException as error:
        if bug == "unhandled-commit-error":
            raise
        if bug == "retries-stale-commit":
            to_retry = to_retry or offsets
        print("the next commit will cover this one:", error, file=sys.stderr)


def revoked(*_):
    if bug == "commits-unprocessed-on-revoke":
        commit(received)
    elif bug != "remembers-unprocessed":
        process(keep=0)
        commit(done)
    waiting.clear()
    done.clear()


thread = threading.Thread(target=worker, daemon=True)
thread.start()
consumer.subscribe([topic], on_revoke=revoked)
last_record = time.monotonic()
while not stopping.is_set():
    for message in consumer.consume(100, 0.5):
        if message.error():
            continue
        if bug == "remembers-unprocessed" and message.offset() < received.get(message.partition(), 0):
            continue
        received[message.partition()] = message.offset() + 1
        waiting.append(message)
        last_record = time.monotonic()
    before = dict(done)
    process(keep=BACKLOG if time.monotonic() - last_record < 3 else 0)
    if done != before:
        commit(done)
process(keep=0)
consumer.close()
