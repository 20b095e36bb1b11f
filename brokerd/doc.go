// Package brokerd assembles a broker from the metadata follower, the replica manager, the group coordinator, the Kafka
// server and the session with the controller. It reaches the quorum only through quorum/client.
// docs/internals/goroutines.md lists its goroutines.
//
// A broker goes through these steps:
//
//   - Open: lock the log directories and read their identity, bind the listeners, and load the local metadata log.
//   - Run: follow the metadata, register, catch up to the registration, open the replicas, get unfenced, and serve
//     clients.
//   - After a restore of the quorum: drop all partition roles, keep the logs, register again, and report the inventory.
//   - Stop: hand over leaderships, drain the server, close the logs, write the clean-stop marker, and close the
//     session.
//
// No replica is touched until the image contains the registration of this process. Its incarnation id is new, so that
// record proves that the image is not left over from an earlier run (I22,
// docs/internals/design/metadata.md#local-copies).
package brokerd
