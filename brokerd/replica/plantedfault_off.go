//go:build !plantedfault

package replica

// plantedEarlyAck is a deliberate bug: the leader acknowledges acks=all before the followers have the records. It is
// enabled by the build tag plantedfault, to prove that the verification tools detect lost records.
const plantedEarlyAck = false
