// Package bootstrap turns empty nodes into a quorum. It is the client side of `skiff quorum init`, `skiff snapshot
// restore` and `skiff quorum recover`. The last one also accepts the survivors of a quorum that has lost its majority.
//
// All run a two-phase commit: prepare one plan on all voters, then commit it on all voters. The client keeps no state.
// A repeated command reads the plan back from the nodes and resumes. A committed plan is never replaced.
package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// Voter is a member of the new quorum.
type Voter struct {
	NodeID int32
	// Address is the host:port that the other nodes dial.
	Address string
}

// Options configures Init and Restore. The zero value is valid.
type Options struct {
	// ClusterID is generated if it is empty.
	ClusterID string
	// Level is the level of skiff.version for Init. 0 means the highest level that every voter supports.
	Level int32
	// TLS has the CAs and the caller's certificate. It is nil for a plaintext quorum.
	TLS *tlsfiles.Store
	// NewCluster lets Init proceed although brokers or quorum nodes of an existing cluster are connecting to the voters.
	NewCluster bool
	// WatchForBrokers makes Init and Restore wait for such brokers until a voter has been running for BrokerWatch.
	WatchForBrokers bool
	// KnownBrokers lists such brokers that the caller has found itself, by broker id and cluster id.
	KnownBrokers []*quorumv1.BrokerPosition
	// DryRun makes Init run its checks and write nothing. A restore and a recovery have their own option.
	DryRun bool
	// Dial connects to host:port. The default is TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Progress, if set, receives progress messages.
	Progress func(line string)
	// Advance, if set, receives how far each phase has come. It may be called concurrently.
	Advance func(Phase)
	// AttemptTimeout limits one request. The default is 5 s. Requests that make a node read a snapshot get more time.
	AttemptTimeout time.Duration
}

// Phase is the progress of one part of an init, a restore or a recovery.
type Phase struct {
	Name string
	// Done and Total count in Unit, which is "bytes" or "nodes".
	Done, Total int64
	Unit        string
}

// advance reports that a phase has finished done of total nodes.
func (f *flow) advance(name string, done, total int) {
	f.opts.Advance(Phase{Name: name, Done: int64(done), Total: int64(total), Unit: "nodes"})
}

// Result describes the resulting quorum.
type Result struct {
	ClusterID string
	PlanID    fsm.UUID
	Lineage   fsm.LineageID
	// AlreadyInitialised is true if every node had already committed this plan.
	AlreadyInitialised bool
	// Resumed is true if the plan came from an earlier attempt.
	Resumed bool
	// Warnings holds advice for the operator, for example about an even number of voters.
	Warnings []string
}

// ErrVoters is returned for an empty or malformed list of voters.
var ErrVoters = errors.New("the list of voters is not valid")

// Init creates a quorum, or resumes an interrupted attempt. It waits for unreachable nodes until ctx is done.
func Init(ctx context.Context, voters []Voter, opts Options) (Result, error) {
	if err := CheckVoters(voters); err != nil {
		return Result{}, err
	}
	f := newFlow(voters, opts)
	defer f.close()
	err := f.run(ctx, opts.DryRun)
	if err == nil && opts.DryRun {
		err = f.refuseIfBrokersWait(ctx)
	}
	return f.result, err
}

// run reads the voters' state, chooses a plan, and executes it unless dryRun is set.
func (f *flow) run(ctx context.Context, dryRun bool) error {
	if err := f.fetchStatuses(ctx); err != nil {
		return err
	}
	if err := f.choose(ctx); err != nil {
		return err
	}
	if f.done() {
		f.result.AlreadyInitialised = true
		return nil
	}
	if err := f.refuseIfRunning(ctx); err != nil {
		return err
	}
	if err := f.refuseIfNewer(ctx); err != nil || dryRun {
		return err
	}
	for _, step := range []func(context.Context) error{f.refuseIfBrokersWait, f.stageAll, f.prepareAll, f.refuseIfRunning, f.commitAll} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// CheckVoters returns an error that wraps ErrVoters unless the list has valid and distinct ids and addresses.
func CheckVoters(voters []Voter) error {
	if len(voters) == 0 {
		return fmt.Errorf("%w: it is empty", ErrVoters)
	}
	ids, addresses := map[int32]bool{}, map[string]bool{}
	for _, v := range voters {
		if _, _, err := net.SplitHostPort(v.Address); err != nil {
			return fmt.Errorf("%w: %w", ErrVoters, err)
		}
		if v.NodeID < 0 || ids[v.NodeID] || addresses[v.Address] {
			return fmt.Errorf("%w: %d@%s has a negative id, or its id or address is given twice", ErrVoters, v.NodeID, v.Address)
		}
		ids[v.NodeID], addresses[v.Address] = true, true
	}
	return nil
}

// flow is one run of Init or Restore.
type flow struct {
	voters  []Voter // sorted by node id
	opts    Options
	nodes   nodes
	status  map[int32]*quorumv1.StatusResponse // keyed by node id
	restore *restoreState                      // nil for Init
	plan    *quorumv1.Plan
	result  Result
	// addresses holds every address at which a member of the old quorum may be running.
	addresses []string
	// brokersNotAsked holds the ids in the last warning of askBrokers.
	brokersNotAsked []int32
	// oldMembers and brokersRunning hold the addresses and the ids of those that have responded.
	oldMembers     []string
	brokersRunning []int32
}

func newFlow(voters []Voter, opts Options) *flow {
	sorted := slices.Clone(voters)
	slices.SortFunc(sorted, func(a, b Voter) int { return int(a.NodeID) - int(b.NodeID) })
	opts.Progress = oneAtATime(opts.Progress)
	if opts.Advance == nil {
		opts.Advance = func(Phase) {}
	}
	if opts.AttemptTimeout <= 0 {
		opts.AttemptTimeout = 5 * time.Second
	}
	f := &flow{voters: sorted, opts: opts, nodes: nodes{opts: opts}, status: map[int32]*quorumv1.StatusResponse{}}
	if n := len(voters); n%2 == 0 {
		f.result.Warnings = append(f.result.Warnings, fmt.Sprintf(
			"%d voters tolerate %d failures, the same as %d voters; choose an odd number", n, (n-1)/2, n-1))
	}
	return f
}

// oneAtATime serialises calls of the progress function, because uploads run concurrently.
func oneAtATime(report func(string)) func(string) {
	if report == nil {
		return func(string) {}
	}
	var mu sync.Mutex
	return func(line string) {
		mu.Lock()
		defer mu.Unlock()
		report(line)
	}
}

func (f *flow) close() { f.nodes.close() }

// done reports whether every voter has committed the plan.
func (f *flow) done() bool {
	for _, s := range f.status {
		if s.GetState() != quorumv1.NodeState_NODE_STATE_FORMATTED {
			return false
		}
	}
	return true
}

// fetchStatuses fetches each voter's status and checks its identity.
func (f *flow) fetchStatuses(ctx context.Context) error {
	answers, err := f.nodes.awaitStatuses(ctx, addressesOf(f.voters))
	if err != nil {
		return err
	}
	directories := map[string]Voter{}
	for i, v := range f.voters {
		s := answers[i]
		if s.GetNodeId() != v.NodeID {
			return exit.Refused("correct the list of voters, or node.id of that node", "%s is node %d, not %d",
				v.Address, s.GetNodeId(), v.NodeID)
		}
		if other, twice := directories[string(s.GetDirectoryId())]; twice {
			return exit.Refused("correct the addresses", "%s and %s are the same node", other.Address, v.Address)
		}
		directories[string(s.GetDirectoryId())] = v
		f.status[v.NodeID] = s
	}
	return nil
}

func addressesOf(voters []Voter) []string {
	out := make([]string, len(voters))
	for i, v := range voters {
		out[i] = v.Address
	}
	return out
}

// prepareAll stores the plan on every voter that has not committed it.
func (f *flow) prepareAll(ctx context.Context) error {
	for i, v := range f.voters {
		if f.formatted(v) {
			continue
		}
		f.advance("preparing", i, len(f.voters))
		f.opts.Progress(fmt.Sprintf("preparing node %d at %s", v.NodeID, v.Address))
		resp, err := callWithin(ctx, &f.nodes, f.stepTimeout(),
			v.Address, func(ctx context.Context, c quorumv1.QuorumServiceClient) (*quorumv1.PrepareResponse, error) {
				return c.Prepare(ctx, &quorumv1.PrepareRequest{Plan: f.plan})
			})
		if err != nil {
			return fmt.Errorf("prepare node %d at %s: %w; repeat the command to resume", v.NodeID, v.Address, err)
		}
		if resp.GetRefusal() != "" {
			return exit.Refused("check the node with skiff quorum status", "node %d at %s rejected the request: %s",
				v.NodeID, v.Address, resp.GetRefusal())
		}
	}
	f.advance("preparing", len(f.voters), len(f.voters))
	return nil
}

// commitAll commits the plan on the remaining voters.
func (f *flow) commitAll(ctx context.Context) error {
	return f.commitOn(ctx, slices.DeleteFunc(slices.Clone(f.voters), f.formatted))
}

// commitOn commits the plan on the given voters. It continues after a failure, because a majority is enough to serve.
func (f *flow) commitOn(ctx context.Context, voters []Voter) error {
	var errs []error
	for i, v := range voters {
		f.advance("committing", i, len(voters))
		f.opts.Progress(fmt.Sprintf("committing on node %d at %s", v.NodeID, v.Address))
		resp, err := callWithin(ctx, &f.nodes, f.stepTimeout(),
			v.Address, func(ctx context.Context, c quorumv1.QuorumServiceClient) (*quorumv1.CommitResponse, error) {
				return c.Commit(ctx, &quorumv1.CommitRequest{PlanId: f.plan.GetPlanId()})
			})
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("commit on node %d at %s: %w; repeat the command to resume",
				v.NodeID, v.Address, err))
		case resp.GetRefusal() != "":
			errs = append(errs, exit.Refused("check the node with skiff quorum status",
				"node %d at %s rejected the request: %s", v.NodeID, v.Address, resp.GetRefusal()))
		}
	}
	return errors.Join(errs...)
}

// stepTimeout returns the timeout for Prepare and Commit. It is longer for a restore, because the node reads the
// snapshot.
func (f *flow) stepTimeout() time.Duration {
	if f.plan.GetSnapshot() != nil {
		return max(f.opts.AttemptTimeout, stageStall)
	}
	return f.opts.AttemptTimeout
}

func (f *flow) formatted(v Voter) bool {
	return f.status[v.NodeID].GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED
}

const (
	// BrokerWatch is how long a node must have been running before Init concludes that no broker is looking for it.
	// Brokers reconnect and report about once a second.
	BrokerWatch = 3 * time.Second
	// brokerRecent is how long Init refuses after a broker last looked for its quorum on a voter.
	brokerRecent = time.Minute
)

// refuseIfBrokersWait refuses to create a cluster on nodes that brokers expect to hold an existing one. That happens
// when all quorum disks are lost and a deployment job runs init again. New brokers have no metadata and do not report.
// While the other voters still work, brokers do not look for a quorum, but those voters connect to the empty node.
func (f *flow) refuseIfBrokersWait(ctx context.Context) error {
	if f.restore != nil || f.opts.NewCluster || slices.ContainsFunc(f.voters, f.formatted) {
		return nil
	}
	if err := refuseReports(f.voters[0], f.opts.KnownBrokers); err != nil {
		return err
	}
	for {
		var uptime time.Duration
		var wiped error
		for _, v := range f.voters {
			node, err := f.nodes.inspect(ctx, v.Address, false)
			if err != nil {
				return fmt.Errorf("inspect node %d at %s: %w; repeat the command to resume", v.NodeID, v.Address, err)
			}
			if err := refuseReports(v, node.GetBrokers()); err != nil {
				return err
			}
			if node.GetStatus().GetWiped() {
				wiped = exit.Refused("nothing was changed. Run `skiff doctor` with the addresses of all quorum nodes; to give that cluster up, run `skiff quorum init --new-cluster`",
					"node %d at %s has lost its disk: members of an existing quorum are connecting to it", v.NodeID, v.Address)
			}
			uptime = max(uptime, time.Duration(node.GetUptimeMs())*time.Millisecond)
		}
		if !f.opts.WatchForBrokers || uptime >= BrokerWatch {
			return wiped
		}
		if !sleep.For(ctx, BrokerWatch-uptime) {
			return ctx.Err()
		}
	}
}

func refuseReports(at Voter, reports []*quorumv1.BrokerPosition) error {
	var ids []int32
	cluster := ""
	for _, b := range reports {
		if b.GetAgeMs() < brokerRecent.Milliseconds() && (cluster == "" || cluster == b.GetClusterId()) {
			ids, cluster = append(ids, b.GetBrokerId()), b.GetClusterId()
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return exit.Refused("nothing was changed. To get that cluster back, run `skiff quorum recover --dry-run` with these voters; to give it up, run `skiff quorum init --new-cluster`",
		"brokers of the existing cluster %s are looking for their quorum at %s (broker ids: %s)",
		cluster, at.Address, recovery.JoinIDs(ids))
}
