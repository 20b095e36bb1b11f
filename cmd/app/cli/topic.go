package cli

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/fsm"
)

// topicCommand manages topics. create, list, describe and delete use the Kafka protocol, so they see what clients see.
func topicCommand() *cobra.Command {
	cmd := parentCommand("topic", "Manage topics, and write and read their records")
	s := newSession(cmd)
	cmd.AddCommand(topicCreate(s), s.asOfFlag(topicList(s)), s.asOfFlag(topicDescribe(s)), topicAlter(s), topicDelete(s), topicUndelete(s))
	cmd.AddCommand(topicProduce(s), topicConsume(s), topicTrim(s))
	return cmd
}

// topicID formats a topic id. It returns "" if the broker sent none.
func topicID(id kadm.TopicID) string {
	if id == (kadm.TopicID{}) {
		return ""
	}
	return fsm.UUID(id).String()
}
