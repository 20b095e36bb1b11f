package brokers

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// adoptResult is what adopt prints.
type adoptResult struct {
	BrokerID    int32        `json:"broker_id"`
	Directory   string       `json:"directory"`
	From        string       `json:"from_lineage"`
	To          string       `json:"to_lineage"`
	FromCluster string       `json:"from_cluster_id"`
	ToCluster   string       `json:"to_cluster_id"`
	NotNeeded   string       `json:"not_needed"`
	Kept        []string     `json:"kept_replicas"`
	Put         []putReplica `json:"stray_replicas"`
	Aside       string       `json:"metadata_log_goes_to"`
	Changed     bool         `json:"changed"`
}

type putReplica struct {
	Replica string `json:"replica"`
	Topic   string `json:"topic"`
	Why     string `json:"why"`
}

// adopting holds the flags of `skiff broker adopt`.
type adopting struct {
	session                *session.Session
	dirs                   []string
	metadataDir, clusterID string
	yes, dryRun            bool
}

func brokerAdopt(s *session.Session) *cobra.Command {
	a := &adopting{session: s}
	cmd := &cobra.Command{
		Use:   "adopt --data-dir DIR --controllers HOST:PORT,...",
		Short: "Attach a stopped broker to a restored quorum, if it does not join automatically",
		Long: `Attach a stopped broker to a restored quorum. Brokers normally join a restored quorum automatically.
This command is needed if the broker has already joined a different restore of the same snapshot,
or if it denies the certificates of the restored quorum.

The command changes the broker's data directory, but deletes no records:
  - Replicas of partitions that still wait for a leader are kept, and take part in the election.
  - All other replicas move to stray/. If they are still assigned to this broker, it copies them
    again from their leaders.
  - The broker's metadata log is moved aside.

To attach a broker that belongs to a different cluster, also pass --cluster-id.`,
		Example: "  skiff broker adopt --data-dir /var/lib/skiff/b1 --controllers c1:9093,c2:9093,c3:9093 --dry-run\n" +
			"  skiff broker adopt --data-dir /var/lib/skiff/b1 --controllers c1:9093,c2:9093,c3:9093 --yes",
		Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&a.dirs, "data-dir", nil,
		"the broker's data `DIRECTORY`; repeat for each entry of log.dirs, in the same order")
	flags.StringVar(&a.metadataDir, "metadata-dir", "",
		"the broker's metadata.log.dir, if it is not in its first data directory")
	flags.StringVar(&a.clusterID, "cluster-id", "",
		"the quorum's cluster `ID`; required if the broker belongs to a different cluster")
	flags.BoolVar(&a.yes, "yes", false, "apply the changes")
	flags.BoolVar(&a.dryRun, "dry-run", false, "show the changes without applying them")
	return cmd
}

func (a *adopting) run(cmd *cobra.Command) (err error) {
	if len(a.dirs) == 0 {
		return exit.Usage(cmd.CommandPath()+" --help", "--data-dir is required")
	}
	if a.yes && a.dryRun {
		return exit.Usage("pass only one of them", "--yes and --dry-run cannot be combined")
	}
	theirs, err := a.session.Image(cmd)
	if err != nil {
		return err
	}
	dirs, err := absolute(a.dirs)
	if err != nil {
		return exit.Failed("", "%v", err)
	}
	plan, err := logdir.PlanAdoption(logdir.AdoptConfig{
		Dirs: dirs, MetadataDir: a.metadataDir, Theirs: theirs, ClusterID: a.clusterID,
		Logger: hclog.New(&hclog.LoggerOptions{Name: "adopt", Output: cmd.ErrOrStderr()}),
	})
	if err != nil {
		return adoptError(err)
	}
	defer func() { err = errors.Join(err, plan.Close()) }()
	return a.apply(cmd, plan, describeAdoption(strings.Join(dirs, ","), plan, theirs))
}

func absolute(dirs []string) ([]string, error) {
	list := make([]string, 0, len(dirs))
	for _, dir := range dirs {
		path, err := filepath.Abs(dir)
		if err != nil {
			return nil, err
		}
		list = append(list, path)
	}
	return list, nil
}

// apply prints the adoption plan. With --yes it executes the plan first.
func (a *adopting) apply(cmd *cobra.Command, plan *logdir.Adoption, result adoptResult) error {
	result.Changed = a.yes && plan.NotNeeded == ""
	if result.Changed {
		if err := plan.Run(); err != nil {
			return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("adopt: %v",
				err), Fix: "repeat the command; it resumes where it stopped", Err: err}
		}
	}
	if err := output.Print(cmd.OutOrStdout(), a.session.Format, result, result.table()); err != nil {
		return err
	}
	switch {
	case plan.NotNeeded != "":
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing to do:", plan.NotNeeded)
	case result.Changed:
		fmt.Fprintln(cmd.ErrOrStderr(), "done; start the broker")
	case a.dryRun:
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
	default:
		return exit.Usage("repeat the command with --yes", "nothing was changed: the changes above require --yes")
	}
	return nil
}

func adoptError(err error) error {
	if refused, ok := errors.AsType[*exit.Error](err); ok {
		return refused
	}
	return exit.Failed("", "adopt: %v", err)
}

func describeAdoption(dir string, plan *logdir.Adoption, theirs *fsm.Image) adoptResult {
	r := adoptResult{
		BrokerID: plan.NodeID, Directory: dir, To: theirs.Lineage().ID.String(),
		FromCluster: plan.OldClusterID, ToCluster: theirs.ClusterID(),
		NotNeeded: plan.NotNeeded, Kept: []string{}, Put: []putReplica{}, Aside: plan.Aside,
	}
	if plan.Ours != nil {
		r.From = plan.Ours.Lineage().ID.String()
	}
	for _, id := range plan.Kept {
		r.Kept = append(r.Kept, replicaText(id, stray.TopicOf(theirs, id).Name))
	}
	for _, p := range plan.Put {
		r.Put = append(r.Put, putReplica{Replica: stray.PartitionName(p.ID), Topic: p.Topic.Name, Why: p.Why})
	}
	return r
}

// replicaText formats a replica as orders-0. It uses the topic id if the name is unknown.
func replicaText(id fsm.PartitionID, topic string) string {
	if topic == "" {
		return stray.PartitionName(id)
	}
	return session.PartitionText(topic, id.Partition)
}

func (r adoptResult) table() output.Rows {
	var t output.Rows
	t.Add("broker", r.BrokerID)
	t.Add("directory", r.Directory)
	t.Add("from lineage", r.From)
	t.Add("to lineage", r.To)
	if r.FromCluster != r.ToCluster {
		t.Add("from cluster", r.FromCluster)
		t.Add("to cluster", r.ToCluster)
	}
	if r.NotNeeded != "" {
		return t
	}
	t.Add("metadata log moves to", r.Aside)
	t.Add("replicas kept", strings.Join(r.Kept, " "))
	t.Add("replicas moved to stray/", len(r.Put))
	for _, p := range r.Put {
		name := p.Replica
		if p.Topic != "" {
			name += " (" + p.Topic + ")"
		}
		t.Note(name + ": " + p.Why)
	}
	return t
}
