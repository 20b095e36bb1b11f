package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/quorum/controller"
)

const (
	// probedTopic exists during the whole suite of failures.
	probedTopic = "probed"
	// victim is the id of the broker that fails, and survivor that of the broker that gets the admin requests.
	victim, survivor = 1, 3
	// probeTimeout limits one request during a fault.
	probeTimeout = time.Second
	// restMin is the shortest time between a recovery and the next fault.
	restMin = 2 * time.Second
)

// fault is a signal for a broker, the active controller, or both.
type fault struct {
	signal             syscall.Signal
	broker, controller bool
}

// node is a process of a system.
type node struct {
	pid     int
	address string
	// restart starts the killed node again.
	restart func(context.Context) (pid int, _ error)
}

var (
	stall         = &unit{"seconds", false, func(r result) float64 { return r.Seconds }}
	stallSessions = &unit{"session timeouts", false, func(r result) float64 {
		return r.Seconds / controller.DefaultSessionTimeout.Seconds()
	}}
)

// failuresSuite measures how long a fault stops the clients. Both systems have three controllers and default timeouts.
var failuresSuite = &suite{
	name: "failures", rounds: 3, faults: true,
	loads: []load{
		{name: "broker-frozen", title: "Broker frozen", sides: withKafka, fault: fault{signal: syscall.SIGSTOP, broker: true}},
		{name: "both-frozen", title: "Broker and controller frozen", sides: withKafka, fault: fault{
			signal: syscall.SIGSTOP, broker: true, controller: true,
		}},
		{name: "broker-killed", title: "Broker killed", sides: withKafka, fault: fault{signal: syscall.SIGKILL, broker: true}},
		{name: "controller-frozen", title: "Controller frozen", sides: withKafka, fault: fault{signal: syscall.SIGSTOP, controller: true}},
		{name: "controller-killed", title: "Controller killed", sides: withKafka, fault: fault{signal: syscall.SIGKILL, controller: true}},
	},
	rows: []row{
		{load: "broker-frozen", unit: stall, of: skiff, base: kafka},
		{load: "broker-frozen", unit: stallSessions, of: skiff},
		{load: "both-frozen", unit: stall, of: skiff, base: kafka},
		{load: "both-frozen", unit: stallSessions, of: skiff},
		{load: "broker-killed", unit: stall, of: skiff, base: kafka},
		{load: "controller-frozen", unit: stall, of: skiff, base: kafka},
		{load: "controller-killed", unit: stall, of: skiff, base: kafka},
	},
}

// measureFault injects the fault of a load into each system in turn.
func (r *runner) measureFault(ctx context.Context, l load) (all results, _ error) {
	for round := range r.rounds {
		for _, side := range l.sides {
			s := r.running[side.system]
			took, err := s.inject(ctx, l.fault)
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w", l.name, side.name, err)
			}
			fmt.Fprintf(r.log, "%-18s %-12s %.3f s\n", l.name, side.name, took.Seconds())
			all = append(all, result{
				Load: l.name, Side: side.name, Round: round + 1, Version: s.version, Seconds: took.Seconds(), machine: r.machine,
			})
		}
	}
	return all, nil
}

// inject returns the time from a fault until all partitions take writes. If no broker fails, it is the time until a
// topic can be created. The system is healthy before and after.
func (s *system) inject(ctx context.Context, f fault) (time.Duration, error) {
	// The random part keeps the fault from always falling at the same point between two heartbeats.
	sleep.For(ctx, restMin+rand.N(restMin))
	active, err := s.awaitHealthy(ctx)
	if err != nil {
		return 0, err
	}
	var hit []*node
	probe := s.createSmallTopic
	if f.controller {
		hit = append(hit, active)
	}
	if f.broker {
		hit, probe = append(hit, s.nodes[victim]), func(ctx context.Context) error { return s.writeAll(ctx, s.nodes[victim]) }
	}
	began := time.Now()
	for _, n := range hit {
		err = errors.Join(err, syscall.Kill(n.pid, f.signal))
	}
	// The pause adds at most 2 % to a long stall, and keeps the probes from taking the servers' CPU.
	failed := probe(ctx)
	for failed != nil && time.Since(began) < patience && sleep.For(ctx, max(5*time.Millisecond, time.Since(began)/50)) {
		failed = probe(ctx)
	}
	took := time.Since(began)
	for _, n := range hit {
		err = errors.Join(err, n.revive(ctx, f.signal))
	}
	if err = errors.Join(err, failed); err == nil {
		_, err = s.awaitHealthy(ctx)
	}
	return took, err
}

func (n *node) revive(ctx context.Context, after syscall.Signal) (err error) {
	if after == syscall.SIGSTOP {
		return syscall.Kill(n.pid, syscall.SIGCONT)
	}
	n.pid, err = n.restart(ctx)
	return err
}

// awaitHealthy waits until both probes succeed and all nodes have caught up. It returns the active controller.
func (s *system) awaitHealthy(ctx context.Context) (active *node, err error) {
	for _, check := range []func(context.Context) error{s.checkPreferredLeaders, func(ctx context.Context) error {
		return s.writeAll(ctx, nil)
	}, s.createSmallTopic} {
		if err := retry(ctx, func() error { return check(ctx) }); err != nil {
			return nil, err
		}
	}
	err = retry(ctx, func() (err error) {
		active, err = s.activeController(ctx)
		return err
	})
	return active, err
}

// checkPreferredLeaders fails unless all ISRs are full and all leaders are preferred. It requests what is missing.
func (s *system) checkPreferredLeaders(ctx context.Context) error {
	partitions, err := s.probedPartitions(ctx)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		_, failed := s.admin.CreateTopic(ctx, manyPartitions, replicas,
			map[string]*string{"min.insync.replicas": new("2")}, probedTopic)
		return cmp.Or(failed, err)
	}
	var moved kadm.TopicsSet
	for _, p := range partitions {
		if len(p.ISR) < replicas {
			return fmt.Errorf("partition %d has the ISR %v", p.Partition, p.ISR)
		}
		if p.Leader != p.Replicas[0] {
			moved.Add(probedTopic, p.Partition)
		}
	}
	if len(moved) > 0 {
		_, err = s.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, moved)
		return cmp.Or(err, errors.New("some leaders are not the preferred ones"))
	}
	return err
}

// activeController fails unless all voters have the committed metadata.
func (s *system) activeController(ctx context.Context) (*node, error) {
	resp, err := ask[*kmsg.DescribeQuorumResponse](ctx,
		s.nodes[survivor], &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
			{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
		}})
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			lags := func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
				return v.LogEndOffset < p.HighWatermark
			}
			if n := s.nodes[p.LeaderID]; n != nil && p.ErrorCode == 0 && !slices.ContainsFunc(p.CurrentVoters, lags) {
				return n, nil
			}
		}
	}
	return nil, fmt.Errorf("the quorum has no leader, or a voter lags: %+v", resp)
}

func (s *system) probedPartitions(ctx context.Context) ([]kmsg.MetadataResponseTopicPartition, error) {
	resp, err := ask[*kmsg.MetadataResponse](ctx, s.nodes[survivor],
		&kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(probedTopic)}}})
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// writeAll writes a record to every partition with acks=all. It sends nothing while the failed broker leads one, so the
// stall does not include a client's timeout.
func (s *system) writeAll(ctx context.Context, failed *node) error {
	partitions, err := s.probedPartitions(ctx)
	batch, buildErr := recordbatch.Build([]recordbatch.Record{{TimestampMs: time.Now().UnixMilli()}},
		recordbatch.BuildOptions{})
	if err := errors.Join(err, buildErr); err != nil {
		return err
	}
	led := map[*node][]kmsg.ProduceRequestTopicPartition{}
	for _, p := range partitions {
		leader := s.nodes[p.Leader]
		if leader == nil || leader == failed {
			return fmt.Errorf("partition %d has the leader %d", p.Partition, p.Leader)
		}
		led[leader] = append(led[leader], kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: batch})
	}
	done := make(chan error)
	for leader, list := range led {
		go func() { done <- leader.write(ctx, list) }()
	}
	for range led {
		err = errors.Join(err, <-done)
	}
	return err
}

func (n *node) write(ctx context.Context, partitions []kmsg.ProduceRequestTopicPartition) error {
	resp, err := ask[*kmsg.ProduceResponse](ctx, n, &kmsg.ProduceRequest{
		Version: 9, Acks: -1, TimeoutMillis: int32(probeTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{Topic: probedTopic, Partitions: partitions}},
	})
	if err != nil {
		return err
	}
	for _, p := range resp.Topics[0].Partitions {
		err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return err
}

// createSmallTopic uses a new name each time, because an attempt that timed out may still take effect.
func (s *system) createSmallTopic(ctx context.Context) error {
	resp, err := ask[*kmsg.CreateTopicsResponse](ctx, s.nodes[survivor], &kmsg.CreateTopicsRequest{
		Version: 5, TimeoutMillis: int32(probeTimeout.Milliseconds()),
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: fmt.Sprintf("small-%x", rand.Uint64()), NumPartitions: 1, ReplicationFactor: 1}},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// ask sends one request on a new connection.
func ask[R kmsg.Response](ctx context.Context, n *node, req kmsg.Request) (none R, _ error) {
	conn, err := wire.Dial(ctx, n.address, wire.Options{ClientID: "probe", Timeout: probeTimeout})
	if err != nil {
		return none, err
	}
	defer conn.Close()
	resp, err := conn.Request(ctx, req)
	if err != nil {
		return none, err
	}
	return resp.(R), nil
}
