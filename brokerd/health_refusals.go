package brokerd

import (
	"fmt"

	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/fsm"
)

// refusingStates returns the states in which the broker refuses some clients, or soon will.
func (b *Broker) refusingStates(img *fsm.Image) (list []refusal.Event) {
	add := func(reason, fix string, fields ...any) {
		list = append(list, refusal.Event{Reason: reason, Fields: append(fields, "fix", fix)})
	}
	for _, l := range b.cfg.Listeners {
		const fix = "check sasl.oauthbearer.jwks.endpoint.url, and that the broker can read the keys there"
		if missing, err := l.Security.SASL.SigningKeys(); missing && err != nil {
			add("no signing keys for OAUTHBEARER, so every token is refused", fix, "listener", l.Name, "error", err)
		} else if err != nil {
			add("cannot refresh the signing keys for OAUTHBEARER, so tokens with a new key are refused", fix, "listener", l.Name, "error", err)
		}
	}
	for _, topic := range b.server.MissingInternalTopics(img) {
		clients, key := "consumer groups", "offsets.topic.replication.factor"
		if topic == fsm.TransactionsTopic {
			clients, key = "transactional producers", "transaction.state.log.replication.factor"
		}
		fix := "start more brokers; only if the cluster is meant to be this small, lower " + key + " and restart the brokers"
		for other := range img.Brokers() {
			if other.Cordoned() {
				fix = fmt.Sprintf("remove cordoned.log.dirs from broker %d and restart it, or start more brokers", other.ID)
			} else if !other.AcceptsReplicas() {
				fix = fmt.Sprintf("run `skiff broker resume %d`, or start more brokers", other.ID)
			}
		}
		add(clients+" cannot start, because the replication factor of "+topic+" exceeds the number of usable brokers", fix)
	}
	stats := b.transactions.Stats()
	if stats.IDBytes > stats.IDBytesMax-stats.IDBytesMax/10 {
		add("transactional ids use over 90% of their memory; when it is full, producers with a new id cannot start",
			"lower transactional.id.expiration.ms and restart the brokers, or give them more memory", "used", stats.IDBytes, "limit", stats.IDBytesMax)
	}
	if len(stats.Blocked) > 0 {
		add("a transactional id is blocked, because its last record is malformed",
			"if a newer build wrote the record, upgrade the broker; otherwise give the producer another id, and run `skiff txn hanging`. `skiff txn list --state Blocked` lists all such ids",
			"transactional_id", stats.Blocked[0])
	}
	return list
}
