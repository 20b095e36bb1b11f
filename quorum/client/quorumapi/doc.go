// Package quorumapi translates Kafka's requests about the metadata quorum into calls of the quorum.
//
// Brokers (brokerd/kafka) and quorum nodes (quorum/kafkaport) both serve these requests, and share this code so that
// their responses are equal. The caller authorizes each request first.
package quorumapi
