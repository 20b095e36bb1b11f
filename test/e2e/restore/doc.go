// Package restore destroys the quorum of a real cluster and restores it from a snapshot.
//
// The tests check that no acknowledged record is lost, that no epoch or id is reused, and that a restore drill does not
// affect production. They also run every command of docs/operate/recovery.md.
// The flag -topics sets the size of the large test.
package restore
