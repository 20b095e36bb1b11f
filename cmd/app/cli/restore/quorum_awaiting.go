package restore

import (
	"context"
	"fmt"
	"slices"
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

// awaitingPoll is the polling interval of --wait.
const awaitingPoll = 250 * time.Millisecond

// replicaReport is the state of a replica's log, as reported by its broker.
type replicaReport struct {
	Broker          int32 `json:"broker"`
	Present         bool  `json:"present"`
	LastLeaderEpoch int32 `json:"last_leader_epoch"`
	LogStartOffset  int64 `json:"log_start_offset"`
	LogEndOffset    int64 `json:"log_end_offset"`
	// Unreadable is set if the log exists, but the broker could not open it.
	Unreadable bool `json:"unreadable"`
}

// awaitingPartition is a partition that has no leader until its replicas have reported.
type awaitingPartition struct {
	Topic      string          `json:"topic"`
	Partition  int32           `json:"partition"`
	Replicas   []int32         `json:"replicas"`
	Missing    []int32         `json:"missing"`
	Reports    []replicaReport `json:"reports"`
	WouldElect int32           `json:"would_elect"`
}

// recoveryElection is an election that was held before all replicas had reported.
type recoveryElection struct {
	Topic        string          `json:"topic"`
	Partition    int32           `json:"partition"`
	Leader       int32           `json:"leader"`
	LeaderEpoch  int32           `json:"leader_epoch"`
	LogEndOffset int64           `json:"log_end_offset"`
	Missing      []int32         `json:"missing"`
	Late         []replicaReport `json:"late"`
}

// missingBroker is a broker that partitions are waiting for.
type missingBroker struct {
	Broker     int32 `json:"broker"`
	Registered bool  `json:"registered"`
	Partitions int32 `json:"partitions"`
	// Fenced is set if the broker has the most complete log, but cannot lead. Held is set if an operator fenced it.
	Fenced bool `json:"fenced"`
	Held   bool `json:"held"`
}

// state describes why the broker blocks elections.
func (b missingBroker) state() string {
	switch {
	case b.Held:
		return fmt.Sprintf("has the newest records, but was fenced by an operator (run `skiff broker resume %d`)", b.Broker)
	case b.Fenced:
		return "has the newest records, but is fenced"
	case b.Registered:
		return "is registered, but has not reported its logs"
	}
	return "has not registered since the restore"
}

// awaitingStatus is the output of `skiff quorum awaiting`. Long lists are truncated, but the counts are exact.
type awaitingStatus struct {
	Lineage        string              `json:"lineage"`
	Confirmed      bool                `json:"confirmed"`
	Awaiting       int32               `json:"awaiting"`
	WaitMs         int64               `json:"wait_ms"`
	MissingBrokers []missingBroker     `json:"missing_brokers"`
	Partitions     []awaitingPartition `json:"partitions"`
	Elected        int32               `json:"elected_without_all_reports"`
	Elections      []recoveryElection  `json:"elections"`
}

func reportsOf(list []*controllerv1.ReplicaReport) []replicaReport {
	out := make([]replicaReport, 0, len(list))
	for _, r := range list {
		out = append(out, replicaReport{
			Broker: r.GetBrokerId(), Present: r.GetPresent(), LastLeaderEpoch: r.GetLastLeaderEpoch(),
			LogStartOffset: r.GetLogStartOffset(), LogEndOffset: r.GetLogEndOffset(), Unreadable: r.GetUnreadable(),
		})
	}
	return out
}

func electionOf(e *controllerv1.RecoveryElection) recoveryElection {
	return recoveryElection{
		Topic: e.GetTopic(), Partition: e.GetPartitionId(), Leader: e.GetLeader(), LeaderEpoch: e.GetLeaderEpoch(),
		LogEndOffset: e.GetLogEndOffset(), Missing: e.GetMissing(), Late: reportsOf(e.GetLate()),
	}
}

func awaitingOf(r *controllerv1.ListAwaitingResponse) (awaitingStatus, error) {
	lineage, err := fsm.LineageIDFromProto(r.GetLineage())
	if err != nil {
		return awaitingStatus{}, exit.Failed("", "invalid response from the quorum: %v", err)
	}
	s := awaitingStatus{
		Lineage: lineage.String(), Confirmed: r.GetConfirmed(), WaitMs: r.GetWaitMs(), Awaiting: r.GetAwaiting(), Elected: r.GetRecoveryElections(),
		MissingBrokers: []missingBroker{}, Partitions: []awaitingPartition{}, Elections: []recoveryElection{},
	}
	for _, b := range r.GetMissingBrokers() {
		s.MissingBrokers = append(s.MissingBrokers, missingBroker{
			Broker: b.GetBrokerId(), Registered: b.GetRegistered(), Partitions: b.GetPartitions(), Fenced: b.GetFenced(), Held: b.GetHeld(),
		})
	}
	for _, p := range r.GetPartitions() {
		s.Partitions = append(s.Partitions, awaitingPartition{
			Topic: p.GetTopic(), Partition: p.GetPartitionId(), Replicas: p.GetReplicas(), Missing: p.GetMissing(),
			Reports: reportsOf(p.GetReports()), WouldElect: p.GetWouldElect(),
		})
	}
	for _, e := range r.GetElections() {
		s.Elections = append(s.Elections, electionOf(e))
	}
	return s, nil
}

func (s awaitingStatus) table() output.Rows {
	t := output.Rows{
		Head:  []string{"partition", "state", "replicas", "missing", "leader", "log end", "at risk"},
		Below: []string{"log end", "at risk"},
	}
	for _, p := range s.Partitions {
		leader := "none can be elected"
		if p.WouldElect >= 0 {
			leader = fmt.Sprintf("%d if elected now", p.WouldElect)
		}
		t.Add(session.PartitionText(p.Topic, p.Partition), "awaiting", session.IDs(p.Replicas), session.IDs(p.Missing), leader, reportedEnds(p.Reports), unreadable(p.Reports))
	}
	for _, e := range s.Elections {
		e.addTo(&t)
	}
	return t
}

func (e recoveryElection) addTo(t *output.Rows) {
	t.Add(session.PartitionText(e.Topic, e.Partition), "elected", "", session.IDs(e.Missing), e.Leader, e.LogEndOffset, e.possibleLoss())
}

// possibleLoss describes the records that the election may have lost.
func (e recoveryElection) possibleLoss() string {
	var words []string
	silent := slices.Clone(e.Missing)
	for _, r := range e.Late {
		silent = slices.DeleteFunc(silent, func(id int32) bool { return id == r.Broker })
		switch {
		case !r.Present || r.LogEndOffset <= e.LogEndOffset:
			words = append(words, fmt.Sprintf("broker %d had no newer records", r.Broker))
		default:
			words = append(words, fmt.Sprintf("broker %d had offsets %d to %d", r.Broker, e.LogEndOffset, r.LogEndOffset-1))
		}
	}
	if len(silent) > 0 {
		words = append(words, fmt.Sprintf("offsets from %d, if brokers %s have them", e.LogEndOffset, session.IDs(silent)))
	}
	return strings.Join(words, "; ")
}

// unreadable lists the replicas that could not be opened.
func unreadable(list []replicaReport) string {
	var words []string
	for _, r := range list {
		if r.Unreadable {
			words = append(words, fmt.Sprintf("unreadable on broker %d", r.Broker))
		}
	}
	return strings.Join(words, "; ")
}

// reportedEnds formats the log end offsets by broker, for example "1:10 3:none".
func reportedEnds(list []replicaReport) string {
	words := make([]string, 0, len(list))
	for _, r := range list {
		switch {
		case r.Unreadable:
			words = append(words, fmt.Sprintf("%d:unreadable", r.Broker))
		case r.Present:
			words = append(words, fmt.Sprintf("%d:%d", r.Broker, r.LogEndOffset))
		default:
			words = append(words, fmt.Sprintf("%d:none", r.Broker))
		}
	}
	return strings.Join(words, " ")
}

// listAwaiting gets the waiting partitions from the active controller.
func listAwaiting(ctx context.Context, c *client.Client) (awaitingStatus, *controllerv1.ListAwaitingResponse, error) {
	resp, err := c.ListAwaiting(ctx, &controllerv1.ListAwaitingRequest{})
	if err != nil {
		return awaitingStatus{}, nil, advice.QuorumError("awaiting", err)
	}
	s, err := awaitingOf(resp)
	return s, resp, err
}

// AwaitingCommand returns `skiff quorum awaiting`.
func AwaitingCommand(s *session.Session) *cobra.Command {
	wait := false
	cmd := &cobra.Command{
		Use: "awaiting", Short: "List the partitions that are waiting for brokers after a restore", Args: session.NoArgs,
		Long: `List the partitions that have no leader yet after a restore, and the brokers they are waiting for.

The leaders in a snapshot may be out of date. Each partition therefore waits until all its replicas
have reported their logs, and then elects the most complete one.

The list also shows elections forced with "skiff elect --awaiting", and the offsets that they may
have lost.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			c, _, err := s.Quorum(ctx)
			if err != nil {
				return err
			}
			defer c.Close()
			status, err := awaitReports(ctx, c, wait, output.ProgressOf(s.Stderr))
			if err != nil {
				return err
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, status, status.table()); err != nil {
				return err
			}
			fmt.Fprintln(cmd.ErrOrStderr(), status.summary())
			if wait && status.Awaiting > 0 {
				return &exit.Error{Code: exit.CodeUnhealthy, Cause: fmt.Sprintf("%d partitions are still waiting for brokers", status.Awaiting), Fix: "start the missing brokers, or elect without them: skiff elect --awaiting"}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until no partition is waiting; exit with 10 if --timeout expires first")
	return cmd
}

// awaitReports returns the current status. If wait is set, it polls until no partition is waiting or ctx is done.
func awaitReports(ctx context.Context, c *client.Client, wait bool, progress *output.Progress) (awaitingStatus, error) {
	defer progress.Clear()
	task := output.Task{Name: "electing leaders", Unit: "partitions"}
	ticker := time.NewTicker(awaitingPoll)
	defer ticker.Stop()
	var last *awaitingStatus
	for {
		status, _, err := listAwaiting(ctx, c)
		switch {
		case err != nil && last != nil && ctx.Err() != nil:
			return *last, nil
		case err != nil:
			return awaitingStatus{}, err
		case !wait || status.Awaiting == 0:
			return status, nil
		}
		last = &status
		task.Total = max(task.Total, int64(status.Awaiting))
		task.Done = task.Total - int64(status.Awaiting)
		progress.Update(task)
		select {
		case <-ctx.Done():
			return status, nil
		case <-ticker.C:
		}
	}
}

// summary returns the totals, followed by one line per missing broker.
func (s awaitingStatus) summary() string {
	line := fmt.Sprintf("lineage %s, %s: %d partitions are waiting for brokers, %d elected a leader without all replicas", s.Lineage, confirmedText(s.Confirmed), s.Awaiting, s.Elected)
	for _, b := range s.MissingBrokers {
		line += fmt.Sprintf("\nbroker %d %s: %d partitions wait for it", b.Broker, b.state(), b.Partitions)
	}
	if s.Awaiting == 0 {
		return line
	}
	line += "\nto elect leaders without the missing brokers, run `skiff elect --awaiting`"
	if s.WaitMs > 0 {
		line += fmt.Sprintf(" in %s, or add --now", (time.Duration(s.WaitMs) * time.Millisecond).Round(time.Second))
	}
	return line
}

func confirmedText(confirmed bool) string {
	if confirmed {
		return "confirmed"
	}
	return "not confirmed"
}
