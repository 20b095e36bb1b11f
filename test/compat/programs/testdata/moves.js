// Twelve producers commit one transaction for each line of input. Six of them begin it before the line arrives.
// The argument is the bootstrap servers. Any error ends the program.
const readline = require('readline')
const { Kafka, logLevel } = require('kafkajs')

const kafka = new Kafka({ brokers: process.argv[2].split(','), connectionTimeout: 30000, logLevel: logLevel.ERROR })
let written = 0

async function begin(producer, i) {
  const txn = await producer.transaction()
  for (const partition of [0, 1, 2]) {
    // With several partitions in one call, kafkajs skips one whose new leader has already answered for another.
    await txn.send({ topic: 'out', messages: [{ partition, value: String(written++) }] })
  }
  const offsets = { consumerGroupId: `p${i}`, topics: [{ topic: 'out', partitions: [{ partition: 0, offset: '1' }] }] }
  await txn.sendOffsets(offsets).catch(e => {
    if (e.type !== 'GROUP_LOAD_IN_PROGRESS') throw e
    return txn.sendOffsets(offsets) // on a busy machine, the verification can time out
  })
  return txn
}

async function main() {
  const lines = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]()
  const producers = Array.from({ length: 12 }, (_, i) => kafka.producer({ transactionalId: `p${i}`, idempotent: true, maxInFlightRequests: 1 }))
  await Promise.all(producers.map(p => p.connect()))
  let open = []
  for (let round = 0; ; round++) {
    await Promise.all(producers.map(async (p, i) => (open[i] ?? (await begin(p, i))).commit()))
    open = await Promise.all(producers.slice(0, 6).map(begin))
    console.log(`round ${round} committed`)
    if ((await lines.next()).done) break
  }
  await Promise.all(open.map(txn => txn.abort()))
  await Promise.all(producers.map(p => p.disconnect()))
}

main()
