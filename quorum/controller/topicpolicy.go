package controller

import (
	"errors"
	"fmt"
	"regexp"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateTopicPolicy restricts which topics may be created, like Kafka's interface of that name (KIP-108). It runs
// inside a decision, so it must be deterministic and must not block.
type CreateTopicPolicy interface {
	// Validate returns nil to allow the topic, or a *PolicyViolation to refuse it. Any other error refuses the topic
	// with UNKNOWN_SERVER_ERROR.
	Validate(t NewTopic) error
}

// NewTopic describes a requested topic that has passed validation.
type NewTopic struct {
	Name string
	// NumPartitions and ReplicationFactor are the final values, with defaults applied.
	NumPartitions, ReplicationFactor int
	// Configs holds only the configs in the request.
	Configs map[string]string
}

// PolicyViolation is the error with which a policy refuses a topic.
type PolicyViolation struct{ Message string }

// Error returns the message.
func (v *PolicyViolation) Error() string { return v.Message }

// TopicRules is the policy defined by the create.topic.policy.* keys. It replaces Kafka's Java plugins. A
// zero field disables its rule.
type TopicRules struct {
	// MaxPartitions is create.topic.policy.max.partitions.
	MaxPartitions int
	// MinReplicationFactor is create.topic.policy.min.replication.factor.
	MinReplicationFactor int
	// MaxReplicationFactor is create.topic.policy.max.replication.factor.
	MaxReplicationFactor int
	// NamePattern is create.topic.policy.name.pattern. It must match the whole name.
	NamePattern *regexp.Regexp
}

// Validate implements CreateTopicPolicy.
func (r TopicRules) Validate(t NewTopic) error {
	violation := func(format string, args ...any) error {
		return &PolicyViolation{Message: fmt.Sprintf(format, args...)}
	}
	switch {
	case r.MaxPartitions > 0 && t.NumPartitions > r.MaxPartitions:
		return violation("%d partitions exceed create.topic.policy.max.partitions=%d", t.NumPartitions, r.MaxPartitions)
	case r.MinReplicationFactor > 0 && t.ReplicationFactor < r.MinReplicationFactor:
		return violation("replication factor %d is below create.topic.policy.min.replication.factor=%d",
			t.ReplicationFactor, r.MinReplicationFactor)
	case r.MaxReplicationFactor > 0 && t.ReplicationFactor > r.MaxReplicationFactor:
		return violation("replication factor %d is above create.topic.policy.max.replication.factor=%d",
			t.ReplicationFactor, r.MaxReplicationFactor)
	case r.NamePattern != nil && !r.NamePattern.MatchString(t.Name):
		return violation("the name does not match create.topic.policy.name.pattern %s", r.NamePattern)
	}
	return nil
}

// checkPolicy runs the configured policy, if any.
func (e *Env) checkPolicy(t NewTopic) *controllerv1.Error {
	if e.Defaults.CreateTopicPolicy == nil {
		return nil
	}
	err := e.Defaults.CreateTopicPolicy.Validate(t)
	var violation *PolicyViolation
	switch {
	case err == nil:
		return nil
	case errors.As(err, &violation):
		return itemError(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION, "topic %.60q: %s", t.Name, violation.Message)
	}
	return itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, "topic %.60q: the policy failed: %v",
		t.Name, err)
}
