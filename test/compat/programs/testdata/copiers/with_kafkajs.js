// A copier of maintenance_test.go. The argument is the bootstrap servers.
const { Kafka, logLevel } = require('kafkajs')

const name = 'kafkajs'
const kafka = new Kafka({ brokers: process.argv[2].split(','), connectionTimeout: 30000, logLevel: logLevel.ERROR })

// transact copies records of one partition, and reports whether it has committed.
async function transact(producer, partition, records) {
  const txn = await producer.transaction()
  try {
    await txn.send({ topic: name, messages: records.map(r => ({ partition, value: r.value })) })
    const offset = String(Number(records.at(-1).offset) + 1)
    await txn.sendOffsets({ consumerGroupId: name, topics: [{ topic: 'in', partitions: [{ partition, offset }] }] })
  } catch (e) {
    console.log('aborting:', e.message)
    await txn.abort()
    return false
  }
  await txn.commit() // after a failure, kafkajs can neither retry nor abort
  return true
}

async function copy(producer, consumer) {
  await producer.connect()
  await (await producer.transaction()).abort() // sends InitProducerId
  await consumer.connect()
  await consumer.subscribe({ topic: 'in', fromBeginning: true })
  const copied = {} // after a rebalance, kafkajs does not wait for pending offsets (KIP-447)
  let committed = Promise.resolve(true)
  await new Promise((resolve, reject) => {
    const eachBatch = async ({ batch: { partition, messages } }) => {
      const records = messages.filter(r => Number(r.offset) > (copied[partition] ?? -1))
      if (records.length === 0) return
      copied[partition] = Number(records.at(-1).offset)
      committed = committed.then(ok => ok && transact(producer, partition, records))
      await committed.then(ok => ok || resolve(), reject)
    }
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
    consumer.run({ autoCommit: false, eachBatch }).catch(reject)
  })
}

async function main() {
  for (;;) {
    const producer = kafka.producer({ transactionalId: name, idempotent: true, maxInFlightRequests: 1 })
    const consumer = kafka.consumer({ groupId: name, maxWaitTimeInMs: 500 })
    await copy(producer, consumer).catch(e => console.log('fatal:', e.message))
    await Promise.allSettled([consumer.disconnect(), producer.disconnect()])
  }
}

main()
