package doctor

import (
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// internalTopics describes the topics in which the coordinators store their state.
var internalTopics = []struct{ name, content string }{
	{fsm.OffsetsTopic, "committed offsets"},
	{fsm.TransactionsTopic, "transactional ids"},
}

// uncompactedInternalTopics finds the internal topics that an operator has created or altered with another cleanup
// policy. Retention would delete records that are still current, and no cleanup would fill the disk.
func (s *brokerSurvey) uncompactedInternalTopics() (list []*Finding) {
	for _, t := range internalTopics {
		if _, exists := s.image.TopicByName(t.name); !exists {
			continue
		}
		if settings := topicconfig.Of(s.image, nil, t.name); settings.Delete || !settings.Compact {
			list = append(list, finding.New(finding.Coordinator,
				next("run `skiff topic alter %s --config cleanup.policy=compact`", t.name),
				"the cleanup.policy of %s is not compact, so it loses %s to retention, or grows without limit", t.name, t.content))
		}
	}
	return list
}

// thinInternalTopicNotes names the internal topics with too few replicas: the factor was set, or they cannot grow yet.
func (s *brokerSurvey) thinInternalTopicNotes() (notes []*Finding) {
	const recommended = 3
	wanted := min(s.image.NumBrokers(), recommended)
	for _, t := range internalTopics {
		topic, exists := s.image.TopicByName(t.name)
		if !exists {
			continue
		}
		factor := wanted
		for _, p := range topic.Partitions() {
			factor = min(factor, len(p.Replicas))
		}
		step := next("run `skiff topic alter %s --config %s=%d`", t.name, topicconfig.TargetReplicas, recommended)
		if topicconfig.TargetReplicasOf(s.image, t.name) > 0 {
			step = next("the controller adds replicas once those brokers are active, accept replicas and have room")
		}
		if factor < wanted {
			notes = append(notes, finding.Note(finding.Coordinator, step,
				"%s has replication factor %d, although the cluster has brokers for %d", t.name, factor, wanted))
		}
	}
	return notes
}

// transactionsTopicNotes names the configs with which __transaction_state can lose a decision. They are not problems,
// because an operator may have chosen speed or availability.
func (s *brokerSurvey) transactionsTopicNotes() (notes []*Finding) {
	if _, exists := s.image.TopicByName(fsm.TransactionsTopic); !exists {
		return nil
	}
	lacks := func(config, event string) *Finding {
		return finding.Note(finding.Coordinator,
			next("run `skiff topic alter %s --config %s`", fsm.TransactionsTopic, config),
			"%s lacks %s, so %s can tear a transaction", fsm.TransactionsTopic, config, event)
	}
	settings := topicconfig.Of(s.image, nil, fsm.TransactionsTopic)
	if !settings.Durable {
		notes = append(notes, lacks("flush.messages=1", "a power failure"))
	}
	if settings.UncleanLeaderElection {
		notes = append(notes, lacks("unclean.leader.election.enable=false", "an election"))
	}
	return notes
}
