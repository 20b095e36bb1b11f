package data

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
)

// TopicCommand manages topics. create, list, describe and delete use the Kafka protocol, so they see what clients see.
func TopicCommand() *cobra.Command {
	cmd := session.ParentCommand("topic", "Manage topics, and write and read their records")
	s := session.New(cmd)
	cmd.AddCommand(topicCreate(s), s.AsOfFlag(topicList(s)), s.AsOfFlag(topicDescribe(s)), topicAlter(s), topicDelete(s), topicUndelete(s))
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
