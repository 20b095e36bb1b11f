// Package stray keeps replicas that are no longer assigned to a broker. This happens when a topic is deleted, a
// partition is reassigned, or a restored snapshot does not contain the topic.
//
// Instead of deleting such a replica, the broker moves it to stray/ and saves the topic's name and configs with it. The
// replica can be moved back, for example to undelete the topic. It is purged when it is old or the disk is nearly full.
// Callers must purge only if the metadata is trusted (I22).
//
// The same directory holds tails: the records that a follower has cut off its log. A tail is never moved back, but an
// operator can print it.
//
// Every step is atomic, so after a crash a replica is complete in one of the two directories. For the same reason a
// Store is safe for concurrent use, even by two processes: if both rename the same replica, one of them finds it gone.
//
// docs/internals/formats/stray.md describes the names and files.
package stray
