package data

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// StrayTopic is a recoverable topic in the output of undelete --list.
type StrayTopic struct {
	ID         string `json:"topic_id"`
	Name       string `json:"name"`
	Partitions int32  `json:"partitions"`
	// Known is the partition count in the metadata, or 0 if the topic is deleted.
	Known int32 `json:"known_partitions"`
	// Held is the number of partitions that at least one broker still has.
	Held     int    `json:"held_partitions"`
	Replicas int    `json:"replicas"`
	Bytes    int64  `json:"bytes"`
	Since    string `json:"since"`
}

// undeleting holds the flags of `skiff topic undelete`.
type undeleting struct {
	session      *session.Session
	id, name     string
	list, dryRun bool
}

func topicUndelete(s *session.Session) *cobra.Command {
	u := &undeleting{session: s}
	cmd := &cobra.Command{
		Use:   "undelete NAME | undelete --id ID [--name NEW] | undelete --list",
		Short: "Recover a deleted topic from the data that brokers still have",
		Long: `Recover a topic that was deleted, or that is missing from a restored snapshot. Brokers keep the data
of such topics for 24 hours by default. The topic gets back its id, partitions, configs and records.

--list shows the recoverable topics. After a restore, it also shows partitions that are newer than
the snapshot. Recover those with "skiff topic alter --partitions".

Use --id if the name is unknown, or if several deleted topics had the same name.`,
		Example: "  skiff topic undelete --list --controllers c1:9093\n  skiff topic undelete orders --controllers c1:9093\n" +
			"  skiff topic undelete --id q83vEjRWeJASNFZ4kBI0Vg --name orders-rescued --controllers c1:9093",
		Args: u.parseArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			c, _, err := s.Quorum(ctx)
			if err != nil {
				return err
			}
			defer c.Close()
			if u.list {
				return u.printList(ctx, cmd, c)
			}
			return u.undelete(ctx, cmd, c)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&u.list, "list", false, "list the recoverable topics")
	flags.StringVar(&u.id, "id", "", "select the topic by its `ID` instead of its name")
	flags.StringVar(&u.name, "name", "", "with --id: recover the topic under a new `NAME`")
	flags.BoolVar(&u.dryRun, "dry-run", false, "show what would be recovered without changing anything")
	return cmd
}

// parseArgs validates the combination of arguments and flags.
func (u *undeleting) parseArgs(cmd *cobra.Command, args []string) error {
	wrong := func(format string, args ...any) error {
		return exit.Usage(cmd.CommandPath()+" --help", format, args...)
	}
	switch {
	case len(args) > 1:
		return wrong("%s takes one topic, got %d", cmd.CommandPath(), len(args))
	case u.list && (len(args) > 0 || u.id != ""):
		return wrong("--list takes no topic")
	case u.list:
	case len(args) == 1 && u.id != "":
		return wrong("pass either a topic name or --id, not both")
	case len(args) == 0 && u.id == "":
		return wrong("pass a topic name, --id or --list")
	case len(args) == 1 && u.name != "":
		return wrong("--name requires --id")
	case len(args) == 1:
		u.name = args[0]
	}
	return nil
}

func (u *undeleting) printList(ctx context.Context, cmd *cobra.Command, c *client.Client) error {
	resp, err := c.ListStrays(ctx, &controllerv1.ListStraysRequest{Context: session.RequestContext("ListStrays")})
	if err != nil {
		return advice.QuorumError("list strays", err)
	}
	list := []StrayTopic{}
	table := output.Rows{
		Head: []string{"topic", "id", "partitions", "held", "replicas", "bytes", "since"},
		Wide: []string{"replicas"}, Below: []string{"id"},
	}
	for _, t := range resp.GetTopics() {
		s := SummariseStray(t)
		list = append(list, s)
		table.Add(s.Name, s.ID, s.Partitions, s.Held, s.Replicas, s.Bytes, s.Since)
		if s.Known > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(),
				"topic %s has only %d of its %d partitions; recover the others with `skiff topic alter %s --partitions %d`\n",
				s.Name, s.Known, s.Partitions, s.Name, s.Partitions)
		}
	}
	if missing := resp.GetMissingBrokers(); len(missing) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"warning: brokers %v have not reported their replicas, so the list may be incomplete\n", missing)
	}
	session.PrintWarnings(cmd.ErrOrStderr(), OmittedStrays(resp))
	return output.Print(cmd.OutOrStdout(), u.session.Format, list, table)
}

// OmittedStrays returns a warning if the controller has shortened the list.
func OmittedStrays(resp *controllerv1.ListStraysResponse) []string {
	if topics := resp.GetTopics(); len(topics) == 0 || len(topics[len(topics)-1].GetReplicas()) > 0 {
		return nil
	}
	return []string{"brokers have too many stray replicas for one list: the last topics show none of theirs, and more topics may follow; " +
		"`skiff broker purge --data-dir DIR` without --yes lists all of one broker"}
}

// SummariseStray returns the totals of a stray topic.
func SummariseStray(t *controllerv1.StrayTopic) StrayTopic {
	s := StrayTopic{ID: IDText(t.GetTopicId()), Name: t.GetName(), Partitions: t.GetNumPartitions(), Known: t.GetKnownPartitions(), Replicas: len(t.GetReplicas())}
	held, since := map[int32]bool{}, int64(0)
	for _, r := range t.GetReplicas() {
		held[r.GetPartitionId()] = true
		s.Bytes += r.GetSizeBytes()
		since = max(since, r.GetSinceMs())
		s.Held, s.Since = len(held), time.UnixMilli(since).UTC().Format(time.RFC3339)
	}
	return s
}

// IDText formats an id of a response, or returns "" if it is invalid.
func IDText(raw []byte) string {
	id, err := fsm.UUIDFromBytes(raw)
	if err != nil {
		return ""
	}
	return id.String()
}

func (u *undeleting) undelete(ctx context.Context, cmd *cobra.Command, c *client.Client) error {
	req := &controllerv1.UndeleteTopicRequest{Context: session.RequestContext("UndeleteTopic"), Name: u.name, ValidateOnly: u.dryRun}
	if u.id != "" {
		id, err := fsm.ParseUUID(u.id)
		if err != nil {
			return exit.Usage("skiff topic undelete --list", "invalid topic id %q: %v", u.id, err)
		}
		req.TopicId = id.Bytes()
	}
	resp, err := c.UndeleteTopic(ctx, req)
	if err != nil {
		return advice.QuorumError("undelete", err)
	}
	if refused := resp.GetError(); refused != nil {
		return exit.Failed("skiff topic undelete --list", "undelete: %s", refused.GetMessage())
	}
	session.PrintWarnings(cmd.ErrOrStderr(), undeleteWarnings(resp))
	if u.dryRun {
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
	}
	table := output.Rows{Head: []string{"topic", "id", "partitions", "empty"}, Below: []string{"empty"}}
	table.Add(resp.GetName(), IDText(resp.GetTopicId()), resp.GetNumPartitions(), len(resp.GetEmptyPartitions()))
	return output.Print(cmd.OutOrStdout(), u.session.Format, output.Message(resp), table)
}

// undeleteWarnings lists the parts of the topic that cannot be recovered.
func undeleteWarnings(u *controllerv1.UndeleteTopicResponse) []string {
	var text []string
	if len(u.GetEmptyPartitions()) > 0 {
		text = append(text, fmt.Sprintf("no broker has a replica of partitions %v; they start empty",
			u.GetEmptyPartitions()))
	}
	if len(u.GetThinPartitions()) > 0 {
		text = append(text, fmt.Sprintf("topic %s had %d replicas, but %d of its %d partitions now have fewer, because too few brokers are available; start more brokers, then run "+
			"`skiff reassign plan --topic %s --replication-factor %d -o json > plan.json && skiff reassign apply plan.json`",
			u.GetName(), u.GetReplicationFactor(), len(u.GetThinPartitions()),
			u.GetNumPartitions(), u.GetName(), u.GetReplicationFactor()))
	}
	if len(u.GetDroppedConfigs()) > 0 {
		text = append(text, "these configs are no longer valid and were dropped: "+
			strings.Join(u.GetDroppedConfigs(), ", "))
	}
	return text
}
