"""An application of move_test.go, which describes it.

The arguments are the bootstrap servers, the topic and group, and the prefix of the values.
"""
import itertools
import select
import sys

from confluent_kafka import Consumer, Producer

servers, name, prefix = sys.argv[1:]
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "compression.type": "zstd"})
consumer = Consumer({"bootstrap.servers": servers, "group.id": name, "auto.offset.reset": "earliest",
                     "auto.commit.interval.ms": 500})
numbers = itertools.count()


def report(what, error, r):
    sys.stdout.write(f"failed {error}\n" if error else f"{what} {r.partition()} {r.offset()} {r.value().decode()}\n")
    sys.stdout.flush()


def send(count):
    for n in itertools.islice(numbers, count):
        producer.produce(name, f"{prefix}-{n}", partition=n % 3, on_delivery=lambda error, r: report("acked", error, r))
    producer.poll(0)


consumer.subscribe([name])
while not select.select([sys.stdin], [], [], 0.05)[0]:
    send(6)
    for record in consumer.consume(1000, 0.01):
        report("read", record.error(), record)
consumer.close()  # it commits
send(90)
producer.flush()
