package cli

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/fsm"
)

// topicCommand manages topics. create, list, describe and delete use the Kafka protocol, so they see what clients see.
func topicCommand() *cobra.Command {
	cmd := parentCommand("topic", "Manage topics, and write and read their records")
	f := addFinder(cmd)
	cmd.AddCommand(f.topicCreate(), f.asOfFlag(f.topicList()), f.asOfFlag(f.topicDescribe()), f.topicAlter(), f.topicDelete(), f.topicUndelete())
	cmd.AddCommand(f.topicProduce(), f.topicConsume(), f.topicTrim())
	return cmd
}

// topicID formats a topic id. It returns "" if the broker sent none.
func topicID(id kadm.TopicID) string {
	if id == (kadm.TopicID{}) {
		return ""
	}
	return fsm.UUID(id).String()
}
