// Package data has the commands for what clients store: topic, group, txn, and config get, set and unset.
package data
