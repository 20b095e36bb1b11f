// Package inspect connects to a cluster and reads its state: metadata, history, brokers, topics and offsets. The
// packages below it take a [Cluster] and build on these reads:
//
//	doctor  finds what is wrong, for `skiff doctor` and `skiff explain`
//	groups  samples consumer groups
//	txn     lists transactions, and finds those that hang
//	live    follows a cluster in memory, for the console
//
// None of them prints anything: the caller formats the results. An error that has a next step is an [exit.Error].
package inspect
