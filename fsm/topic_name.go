package fsm

import (
	"fmt"
	"strings"
)

// maxTopicNameBytes is Kafka's limit, which leaves space for a partition number in a 255-byte file name.
const maxTopicNameBytes = 249

// The internal topics store the state of the coordinators. A key's partition is its hash modulo the partition count, so
// that count must never change.
const (
	// OffsetsTopic stores consumer groups and their committed offsets.
	OffsetsTopic = "__consumer_offsets"
	// TransactionsTopic stores transactional ids and their transactions.
	TransactionsTopic = "__transaction_state"
)

// IsInternalTopic reports whether a topic stores the state of a coordinator.
func IsInternalTopic(name string) bool { return name == OffsetsTopic || name == TransactionsTopic }

// CheckTopicName validates a topic name by Kafka's rules.
func CheckTopicName(name string) error {
	if name == "" || name == "." || name == ".." {
		return fmt.Errorf("topic name %q is not allowed", name)
	}
	if len(name) > maxTopicNameBytes {
		return fmt.Errorf("topic name has %d characters, the limit is %d", len(name), maxTopicNameBytes)
	}
	for _, r := range name {
		if !topicNameRune(r) {
			return fmt.Errorf("topic name %q has a character other than ASCII letters, digits, '.', '_' and '-'", name)
		}
	}
	return nil
}

func topicNameRune(r rune) bool {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return true
	default:
		return r == '.' || r == '_' || r == '-'
	}
}

// normalName replaces '.' with '_', as Kafka's metric names do. It returns false if the name has neither character,
// because it then cannot collide with another name.
func normalName(name string) (string, bool) {
	if !strings.ContainsAny(name, "._") {
		return "", false
	}
	return strings.ReplaceAll(name, ".", "_"), true
}
