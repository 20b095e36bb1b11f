"""Produces one record, reads it in a consumer group, commits, and prints it.

Usage: round_trip.py LIBRARY SERVER TOPIC VALUE LIBRDKAFKA_PROPERTIES
"""
import sys

library, server, topic, value, path = sys.argv[1:]
with open(path) as file:
    settings = dict(line.strip().split("=", 1) for line in file if "=" in line)
settings["bootstrap.servers"] = server


def confluent():
    from confluent_kafka import Consumer, Producer

    errors = []
    producer = Producer({**settings, "enable.idempotence": True})
    producer.produce(topic, value.encode(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors == [None], errors
    consumer = Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    record = consumer.poll()
    assert not record.error(), record.error()
    consumer.commit(record, asynchronous=False)
    consumer.close()
    return record.value()


def kafka_python():
    from kafka import KafkaConsumer, KafkaProducer

    names = {
        "ssl.ca.location": "ssl_cafile",
        "ssl.certificate.location": "ssl_certfile",
        "ssl.key.location": "ssl_keyfile",
        "sasl.username": "sasl_plain_username",
        "sasl.password": "sasl_plain_password",
    }
    options = {names.get(key, key.replace(".", "_")): text for key, text in settings.items()}
    producer = KafkaProducer(acks="all", **options)
    producer.send(topic, value.encode()).get()
    producer.close()
    consumer = KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **options)
    record = next(consumer)
    consumer.commit()
    consumer.close()
    return record.value


print({"confluent-kafka": confluent, "kafka-python": kafka_python}[library]().decode())
