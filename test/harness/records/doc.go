// Package records checks that a cluster keeps every acknowledged record.
//
// A Producer sends numbered records and remembers the acknowledgements. ReadAll reads the topic back, and Check
// compares the two. The tests of Check give it histories with a lost, duplicated, reordered or corrupt record.
package records
