"""A copier of maintenance_test.go. The argument is the bootstrap servers."""
import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError

NAME = "aiokafka"


async def copy(servers):
    async with AIOKafkaProducer(bootstrap_servers=servers, transactional_id=NAME) as producer, AIOKafkaConsumer(
        "in", bootstrap_servers=servers, group_id=NAME, auto_offset_reset="earliest", enable_auto_commit=False
    ) as consumer:
        copied = {}  # after a rebalance, aiokafka does not wait for pending offsets (KIP-447)
        while True:
            for partition, records in (await consumer.getmany(timeout_ms=1000)).items():
                records = [r for r in records if r.offset >= copied.get(partition, 0)]
                if not records:
                    continue
                copied[partition] = records[-1].offset + 1
                await producer.begin_transaction()
                try:
                    await asyncio.gather(*[await producer.send(NAME, r.value, partition=r.partition) for r in records])
                    await producer.send_offsets_to_transaction({partition: copied[partition]}, NAME)
                    await producer.commit_transaction()
                except KafkaError as e:
                    print("aborting:", repr(e))
                    await producer.abort_transaction()
                    return


while True:
    try:
        asyncio.run(copy(sys.argv[1]))
    except KafkaError as e:
        print("fatal:", repr(e))
