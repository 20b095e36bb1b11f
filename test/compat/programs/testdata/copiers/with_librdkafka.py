"""A copier of maintenance_test.go. The argument is the bootstrap servers."""
import sys
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Producer

NAME = "librdkafka"


def retry(call, *args):
    while True:
        try:
            return call(*args)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def copy(producer, consumer):
    retry(producer.init_transactions)
    consumer.subscribe(["in"])
    while True:
        records = consumer.consume(100, 0.1)
        for r in records:
            if r.error() and r.error().fatal():
                raise KafkaException(r.error())
        records = [r for r in records if not r.error()]
        if not records:
            continue
        producer.begin_transaction()
        try:
            for r in records:
                producer.produce(NAME, r.value(), partition=r.partition())
            retry(producer.send_offsets_to_transaction, consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
            retry(producer.commit_transaction)
        except KafkaException as e:
            print("aborting:", e)
            retry(producer.abort_transaction)
            return


servers = {"bootstrap.servers": sys.argv[1]}
while True:
    try:
        with closing(Consumer({**servers, "group.id": NAME, "auto.offset.reset": "earliest", "enable.auto.commit": False})) as c:
            copy(Producer({**servers, "transactional.id": NAME}), c)
    except KafkaException as e:
        print("fatal:", e)
