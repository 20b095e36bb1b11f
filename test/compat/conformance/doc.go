// Package conformance compares Skiff's responses to admin, group and transaction requests with those of a real Apache
// Kafka.
//
// Steps lists valid and invalid requests. Each step depends on the state that the earlier ones left. Ask sends them and
// removes fields that differ between any two clusters: addresses, ids, times, sizes and message texts. Kafka's
// responses are in testdata, and record.sh records them again.
//
// The files access*.go compare authorization in the same way. Users with one right each send a probe of every API to a
// secured broker. record-access.sh records Kafka's side. `make record-kafka` runs both scripts.
package conformance
