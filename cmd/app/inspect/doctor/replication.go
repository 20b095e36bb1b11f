package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// fetchFailureMax is how long fetches may fail. It is far below replica.lag.time.max.ms, because writes with acks=all
	// wait all that time for a follower that is still in the ISR.
	fetchFailureMax = 5 * time.Second
	// outOfSyncMax is how long a replica may take to rejoin its ISR, for example after a restart.
	outOfSyncMax = 10 * time.Second
	// moveStallMax is how long the new replicas of a broker may all come no closer to their leaders.
	moveStallMax = 30 * time.Second
)

// links returns one problem for each leader that followers cannot fetch from. It omits the brokers that already have a
// problem in known, because their fetches fail as a result.
func (s *brokerSurvey) links(known []*Finding) (list []*Finding) {
	// followers may use another listener
	known = slices.DeleteFunc(slices.Clone(known), func(p *Finding) bool { return p.Kind == finding.Address })
	byLeader := map[int32]*Finding{}
	for _, b := range s.brokers {
		for _, f := range b.current().GetFetchFailures() {
			if inspect.Milliseconds(f.GetDurationMs()) < fetchFailureMax ||
				blames(known, b.ID) || blames(known, f.GetLeaderId()) {
				continue
			}
			p := b.fetchProblem(f)
			if limit := s.broker(f.GetLeaderId()).connectionRefusal(); limit != nil && p.Kind == finding.Link {
				p.Cause, p.Step = p.Cause+"; "+
					limit.Cause, next("%s; if the link still fails then, repeat this command", limit.Step)
			}
			switch first := byLeader[f.GetLeaderId()]; {
			case p.Kind == finding.Disk:
				list, known = append(list, p.Of(b.ID)), append(known, p)
			case first != nil && first.Kind == p.Kind:
				first.Brokers = append(first.Brokers, b.ID)
			default:
				list, byLeader[f.GetLeaderId()] = append(list, p.Of(b.ID, f.GetLeaderId())), p
			}
		}
	}
	for _, p := range list {
		if len(p.Brokers) > 2 {
			p.Cause += "; the fetches of these brokers fail too: " + inspect.IDs(p.Brokers[2:])
		}
	}
	return list
}

// fetchProblem describes why the broker cannot copy from one leader.
func (b *probedBroker) fetchProblem(f *quorumv1.FetchFailure) *Finding {
	leader, age := fmt.Sprint("broker ", f.GetLeaderId()), human.Duration(inspect.Milliseconds(f.GetDurationMs()))
	detail := fmt.Sprintf("%s (for %s)", cmp.Or(f.GetError(), "timed out"), age)
	fix := next("read the log of %s; from %s, check %s", leader, b.name(),
		networkChecks(f.GetAddress(), f.GetFailure(), f.GetStep() == quorumv1.FetchStep_FETCH_STEP_REQUEST))
	if p := certificateProblem(b.name(), leader, f.GetFailure(),
		fmt.Sprintf("%s cannot connect to %s: %s", b.name(), f.GetAddress(), detail)); p != nil {
		return p
	}
	switch f.GetStep() {
	case quorumv1.FetchStep_FETCH_STEP_WRITE:
		return finding.New(finding.Disk, next("check the disks of %s", b.name()),
			"%s has waited %s to write the records that it fetched from %s", b.name(), age, leader)
	case quorumv1.FetchStep_FETCH_STEP_PARTITION:
		name := fmt.Sprintf("%s-%d", f.GetTopic(), f.GetPartitionId())
		return finding.New(finding.Replication,
			next("read the logs of %s and %s; `skiff explain %s` shows the effect", b.name(), leader, name),
			"%s cannot copy %s from %s: %s; %d partitions fail", b.name(), name, leader, detail, f.GetPartitions())
	case quorumv1.FetchStep_FETCH_STEP_REQUEST:
		if f.GetError() == "" {
			return finding.New(finding.Link, fix, "%s has had no response from %s at %s for %s",
				b.name(), leader, f.GetAddress(), age)
		}
		return finding.New(finding.Link, fix, "%s cannot fetch from %s at %s: %s", b.name(), leader, f.GetAddress(), detail)
	case quorumv1.FetchStep_FETCH_STEP_CONNECT, quorumv1.FetchStep_FETCH_STEP_UNSPECIFIED:
	}
	return finding.New(finding.Link, fix, "%s cannot connect to %s at %s: %s", b.name(), leader, f.GetAddress(), detail)
}

// partitionTally counts partitions, and remembers the first.
type partitionTally struct {
	count   int
	example string
}

func (s partitionTally) with(topic string, partition int32) partitionTally {
	if s.count++; s.count == 1 {
		s.example = fmt.Sprintf("%s-%d", topic, partition)
	}
	return s
}

// partitionCounts describes the partitions that have a leader and an incomplete ISR.
type partitionCounts struct {
	// underReplicated does not count a partition that lacks only the replicas that a reassignment adds, as in Kafka.
	underReplicated int
	underMinISR     partitionTally
	// missing lists the replicas that are not in the ISR of underMinISR.example.
	missing []int32
	// outOfSync and adding have each broker's replicas outside the ISR: the old ones, and those of reassignments.
	outOfSync, adding map[int32]partitionTally
	// copies has the pairs of brokers between which a reassignment copies.
	copies map[copyRoute]bool
}

type copyRoute struct{ from, to int32 }

func (s *brokerSurvey) countPartitions() partitionCounts {
	c := partitionCounts{outOfSync: map[int32]partitionTally{}, adding: map[int32]partitionTally{}, copies: map[copyRoute]bool{}}
	for topic := range s.image.Topics() {
		minISR := 0
		for n, p := range topic.Partitions() {
			if p.Leader == fsm.NoLeader || len(p.ISR) == len(p.Replicas) {
				continue
			}
			if minISR == 0 {
				minISR = int(topicconfig.Of(s.image, nil, topic.Name()).MinInSyncReplicas)
			}
			c.add(topic.Name(), n, p, minISR)
		}
	}
	return c
}

func (c *partitionCounts) add(topic string, n int32, p fsm.Partition, minISR int) {
	missing := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(p.ISR, id) })
	if len(p.ISR) < p.RequiredISR(minISR) {
		if c.underMinISR = c.underMinISR.with(topic, n); c.missing == nil {
			c.missing = missing
		}
	}
	lacksOld := false
	for _, id := range missing {
		if slices.Contains(p.Adding, id) {
			c.adding[id], c.copies[copyRoute{p.Leader, id}] = c.adding[id].with(topic, n), true
		} else {
			c.outOfSync[id], lacksOld = c.outOfSync[id].with(topic, n), true
		}
	}
	if lacksOld {
		c.underReplicated++
	}
}

// replication returns the problems of partitions with an incomplete ISR. A replica that has only just left is a note.
func (s *brokerSurvey) replication(c partitionCounts, causes []*Finding) (problems []*Finding) {
	if set := c.underMinISR; set.count > 0 {
		step := next("run `skiff explain %s`", set.example)
		if !blames(causes, c.missing[0]) { // otherwise that cause comes first
			step = s.outOfSync(c.missing[0], set).Or(step)
		}
		problems = append(problems, finding.New(finding.Replication, step,
			"%d partitions are below min.insync.replicas and refuse writes with acks=all; for example, the ISR of %s lacks broker %d",
			set.count, set.example, c.missing[0]).Of(c.missing...))
	}
	for _, id := range slices.Sorted(maps.Keys(c.outOfSync)) {
		if blames(causes, id) {
			continue
		}
		problems = append(problems, s.outOfSync(id, c.outOfSync[id]).Of(id))
	}
	for _, id := range slices.Sorted(maps.Keys(c.adding)) {
		problems = append(problems, s.stalledMove(id, c).Of(id))
	}
	return problems
}

// outOfSync explains the replicas of a broker without a known fault. Without a report the duration is unknown, and that
// counts as a problem.
func (s *brokerSurvey) outOfSync(id int32, set partitionTally) *Finding {
	cause := fmt.Sprintf("%d replicas of broker %d are not in their ISR, for example %s", set.count, id, set.example)
	switch b := s.broker(id); {
	case b == nil:
		return finding.New(finding.Replication, next("start that broker, or move its replicas: `skiff reassign plan`"),
			"%s: the broker is not registered", cause)
	case b.HeldFenced():
		return finding.New(finding.Replication, next("run `skiff broker resume %d`", id),
			"%s: an operator has fenced the broker", cause)
	case b.current() == nil:
		return finding.New(finding.Replication, next("wait if it has just started; otherwise read its log"),
			"%s, and the broker has sent no health report", cause)
	case inspect.Milliseconds(b.health.GetOutOfSyncMs()) >= outOfSyncMax:
		return finding.New(finding.Replication, next("wait if it is copying much data; otherwise check its load and the replication throttles; `skiff broker list` shows the progress"),
			"%s: its fetches succeed, but it has not caught up for %s",
			cause, human.Duration(inspect.Milliseconds(b.health.GetOutOfSyncMs())))
	}
	return finding.Note(finding.Replication, advice.Step{}, "%d replicas of broker %d are catching up", set.count, id)
}

// stalledMove returns a problem if the reassignments to a broker make no progress.
func (s *brokerSurvey) stalledMove(id int32, c partitionCounts) *Finding {
	set := c.adding[id]
	cause := fmt.Sprintf("the reassignment of %s to broker %d makes no progress, for example %s",
		human.Count(set.count, "partition"), id, set.example)
	cancel := "; or return to the old replicas: skiff reassign cancel " + set.example
	switch b := s.broker(id); {
	case b == nil || b.Fenced:
		return finding.New(finding.Reassignment, next("see `skiff explain broker %d`%s", id, cancel),
			"%s: that broker is not active", cause)
	case inspect.Milliseconds(b.current().GetMoveStalledMs()) >= moveStallMax && !s.waitsForTurn(id, c.copies):
		return finding.New(finding.Reassignment,
			next("check that the replication throttles exceed the rate of the producers%s", cancel),
			"%s: no new replica has come closer to its leader for %s",
			cause, human.Duration(inspect.Milliseconds(b.health.GetMoveStalledMs())))
	}
	return nil
}

// waitsForTurn reports whether every leader that a broker copies from also sends to a broker that makes progress. Those
// copies may hold all of its reassignment.max.concurrent.copies.
func (s *brokerSurvey) waitsForTurn(id int32, copies map[copyRoute]bool) bool {
	busy := map[int32]bool{}
	for route := range copies {
		b := s.broker(route.to)
		if b != nil && !b.Fenced && b.current() != nil && inspect.Milliseconds(b.health.GetMoveStalledMs()) < moveStallMax {
			busy[route.from] = true
		}
	}
	for route := range copies {
		if route.to == id && !busy[route.from] {
			return false
		}
	}
	return true
}

// cappedMinISRNote names the partitions with fewer replicas than min.insync.replicas. The controller refuses only a
// topic's value above the cluster's, so that one or a reassignment can cause it.
func (s *brokerSurvey) cappedMinISRNote() *Finding {
	var capped partitionTally
	for topic := range s.image.Topics() {
		if topicconfig.TargetReplicasOf(s.image, topic.Name()) > 0 {
			continue // it grows with the cluster
		}
		minISR := int(topicconfig.Of(s.image, nil, topic.Name()).MinInSyncReplicas)
		for n, p := range topic.Partitions() {
			if p.RequiredISR(minISR) < minISR {
				capped = capped.with(topic.Name(), n)
			}
		}
	}
	if capped.count == 0 {
		return nil
	}
	return finding.Note(finding.Replication,
		next("add replicas with `skiff reassign`, or lower min.insync.replicas of the topic"),
		"%d partitions have fewer replicas than min.insync.replicas, so acks=all stores fewer copies, for example %s",
		capped.count, capped.example)
}

// waitingPartition describes one partition that has available replicas, but waits for a broker that may have more
// records. It returns nil if no partition does.
//
// The cause includes the command that gives up, because the report prints the next step only for its first problem.
func waitingPartition(ctx context.Context, c *client.Client, img *fsm.Image) *Finding {
	facts := explain.Facts{Image: img}
	for id := range img.Leaderless() {
		topic, _ := img.Topic(id.Topic)
		p, _ := topic.Partition(id.Partition)
		name := fmt.Sprintf("%s-%d", topic.Name(), id.Partition)
		if p.AwaitingInventory || explain.PendingElection(facts, name, id.Partition, p).GiveUp == "" {
			continue
		}
		var err error
		facts.Live, err = c.Diagnose(ctx, &controllerv1.DiagnoseRequest{Topic: topic.Name()})
		el := explain.PendingElection(facts, name, id.Partition, p)
		if len(el.Brokers) == 0 {
			return nil // the election is about to happen
		}
		if err != nil {
			el.Logs = []string{fmt.Sprintf("the other logs are unknown: %v", err)}
		}
		var awaited []string
		for _, broker := range el.Brokers {
			awaited = append(awaited, fmt.Sprint("broker ", broker))
		}
		who := strings.Join(awaited, " and ")
		if el.Complete {
			return finding.New(finding.NotReady, next("wait, or bring %s back", who),
				"partition %s has no leader and waits for %s; %s", name, who, el.Wait)
		}
		return finding.New(finding.NotReady, next("bring %s back; `skiff explain %s` has the details", who, name),
			"partition %s has no leader and waits for %s, which may have records that the other replicas lack; %s",
			name, who, strings.Join(append(el.Logs, "to give up, "+el.GiveUp), "; "))
	}
	return nil
}
