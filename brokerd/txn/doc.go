// Package txn is the transaction coordinator of a broker. It runs the rules of package state on the partitions of
// __transaction_state that the broker leads, and connects them to the leaders of other partitions. It does not check
// rights; package kafka does.
package txn
