package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// heartbeatWait is how long doctor waits for a broker's next heartbeat. It exceeds the longest interval that the default
// session timeout allows.
const heartbeatWait = 5 * time.Second

// awaitedFix is the way out for partitions that wait for a dead broker after a restore or a recovery.
const awaitedFix = "partitions have no leader until it returns; if it is gone for good, check `skiff quorum awaiting`, then run `skiff elect --awaiting`"

// brokerSurvey holds what doctor has found out about the brokers.
type brokerSurvey struct {
	image   *fsm.Image
	brokers []*probedBroker
	// waiting is the result of waitingPartition.
	waiting *problem
}

// probedBroker is a registered broker with the result of one connection to it.
type probedBroker struct {
	*fsm.Broker
	// dialError is nil if the port accepted the connection, including the TLS handshake if there was one.
	dialError error
	// expires is the end of the validity of the listener's certificate. It is zero without TLS.
	expires time.Time
	// refusal says why the controller last refused to register a fenced broker. It may be empty.
	refusal string
	// clockAhead is how far its clock is at least ahead of the active controller's, or behind if it is negative.
	clockAhead time.Duration
	// heardMs is the time of its last heartbeat before the connection attempt, or -1 if this controller has had none.
	heardMs int64
	// silent is true if doctor has waited for its next heartbeat in vain.
	silent bool
	// localFix is its entry in localFixes.nodes.
	localFix string
}

// fetchBrokers reads the metadata from a quorum node, and connects to every registered broker. Only the active
// controller has their clocks and refusals.
func (f *finder) fetchBrokers(ctx context.Context, node *nodeStatus, local localFixes) (*brokerSurvey, error) {
	credentials, err := f.credentials()
	if err != nil {
		return nil, err
	}
	c, err := f.dialQuorum([]string{node.Address})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	img, err := followUntil(ctx, c, node.MetadataOffset+1)
	if img == nil || img.AppliedOffset() < node.MetadataOffset {
		return nil, fmt.Errorf("read the metadata: %w", cmp.Or(err, context.DeadlineExceeded))
	}
	status, err := c.QuorumObservers(ctx, node.Address)
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(heartbeatWait)
	observers := map[int32]*quorumv1.Observer{}
	for _, o := range status.GetObservers() {
		observers[o.GetBrokerId()] = o
	}
	s := &brokerSurvey{image: img}
	var probes sync.WaitGroup
	for b := range img.Brokers() {
		o := observers[b.ID]
		p := &probedBroker{Broker: b, clockAhead: time.Duration(o.GetClockAheadMs()) * time.Millisecond, heardMs: o.GetHeardMs(), localFix: local.nodes[b.ID]}
		s.brokers = append(s.brokers, p)
		probes.Go(func() { p.expires, p.dialError = f.probeBroker(ctx, credentials, b) })
		if b.Fenced && node.Active {
			probes.Go(func() {
				if resp, err := c.Diagnose(ctx, &controllerv1.DiagnoseRequest{BrokerId: &b.ID}); err == nil { // older builds lack the call
					p.refusal = resp.GetRefusedRegistration()
				}
			})
		}
	}
	probes.Wait()
	if !node.Active {
		return s, nil
	}
	s.waiting = waitingPartition(ctx, c, img)
	return s, s.findSilent(ctx, c, node.Address, deadline)
}

// findSilent finds the brokers that have failed, but are not fenced yet. A failed connection does not prove that,
// because administrators often cannot reach the clients' network. So it waits until deadline for their next heartbeat.
func (s *brokerSurvey) findSilent(ctx context.Context, c *client.Client, controller string, deadline time.Time) error {
	suspects := map[int32]*probedBroker{}
	for _, b := range s.brokers {
		if !b.Fenced && b.localFix == "" && (b.dialError != nil || b.heardMs < 0) {
			suspects[b.ID] = b
		}
	}
	for expired := false; len(suspects) > 0 && !expired; {
		if !awaitNextPoll(ctx) {
			return fmt.Errorf("wait for their heartbeats: %w", ctx.Err())
		}
		expired = time.Now().After(deadline)
		status, err := c.QuorumObservers(ctx, controller)
		if err != nil {
			return err
		}
		if !status.GetActive() {
			return errors.New("the active controller has changed")
		}
		for _, o := range status.GetObservers() {
			if b, ok := suspects[o.GetBrokerId()]; ok && o.GetHeardMs() != b.heardMs {
				delete(suspects, b.ID)
			}
		}
	}
	for _, b := range suspects {
		b.silent = true
	}
	return nil
}

// addTo appends the state of the brokers and partitions to a report.
func (s *brokerSurvey) addTo(r *doctorReport) {
	var problems []*problem
	active := 0
	for _, b := range s.brokers {
		p := b.problem(s.image)
		if p != nil && p.Kind == problemNodeDown && b.isAwaited(s.image) {
			p.Fix += "; " + awaitedFix
		}
		if problems = append(problems, p); p == nil {
			r.Notes = append(r.Notes, b.notes()...)
		}
		if b.Active() && !b.silent && b.localFix == "" {
			active++
		}
	}
	if problems = byCause(append(problems, s.waiting)); len(problems) == 0 {
		problems = byCause([]*problem{s.leaderless()})
	}
	for _, b := range s.brokers {
		problems = append(problems, b.clockSkew())
	}
	r.Problems = append(r.Problems, byCause(problems)...)
	r.State = append(r.State, fmt.Sprintf("%d of %d brokers are active; %d of %d partitions have no leader",
		active, len(s.brokers), s.image.NumLeaderless(), s.image.NumPartitions()))
}

// leaderless names one partition without a leader, or returns nil.
func (s *brokerSurvey) leaderless() *problem {
	for id := range s.image.Leaderless() {
		if topic, ok := s.image.Topic(id.Topic); ok {
			name := fmt.Sprintf("%s-%d", topic.Name(), id.Partition)
			return newProblem(problemNotReady, "run `skiff explain "+name+"`", "partition %s has no leader", name)
		}
	}
	return nil
}

func (b *probedBroker) name() string { return fmt.Sprint("broker ", b.ID) }

// isAwaited reports whether the broker has a replica of a partition that has had no leader since a restore.
func (b *probedBroker) isAwaited(img *fsm.Image) bool {
	for id := range img.Awaiting() {
		if p, ok := img.Partition(id); ok && slices.Contains(p.Replicas, b.ID) {
			return true
		}
	}
	return false
}

func (b *probedBroker) startFix() string {
	return cmp.Or(b.localFix, "start it, and read its log if it exits")
}

func (b *probedBroker) problem(img *fsm.Image) *problem {
	if p := b.certificateProblem(); p != nil {
		return p
	}
	const reachFix = "read its log, and check that it can reach the quorum; if all quorum nodes have moved, restart it with their new addresses"
	explain := fmt.Sprintf("`skiff explain broker %d` has the details", b.ID)
	switch {
	case b.HeldFenced():
		return nil
	case b.Fenced && b.refusal != "":
		return newProblem(problemRefused, "correct that and start it again; "+explain, "the controller refuses to register %s: %s", b.name(), b.refusal)
	case b.Fenced && b.dialError != nil:
		return newProblem(problemNodeDown, b.startFix()+"; "+explain, "%s is fenced and does not answer: %v", b.name(), b.dialError)
	case b.localFix != "":
		return newProblem(problemNodeDown, b.localFix, "%s does not answer", b.name())
	case b.silent && b.dialError != nil:
		return newProblem(problemNodeDown, b.startFix(), "%s has sent no heartbeat for %s and does not answer: %v", b.name(), heartbeatWait, b.dialError)
	case b.silent:
		return newProblem(problemNotReady, reachFix, "%s has sent no heartbeat to the active controller, although its port is open", b.name())
	case b.Fenced:
		return newProblem(problemNotReady, reachFix+"; "+explain,
			"%s is fenced although its port is open: it is starting, hung or cut off from the quorum", b.name())
	}
	offline := 0
	for id := range img.PartitionsOf(b.ID) {
		if p, ok := img.Partition(id); ok && !b.Online(p.DirectoryOf(b.ID)) {
			offline++
		}
	}
	if offline > 0 {
		return newProblem(problemDisk, "its log names the directory; free space or replace the disk, then restart the broker",
			"%s has %d replicas in a failed log directory", b.name(), offline)
	}
	return nil
}

func (b *probedBroker) certificateProblem() *problem {
	return certificateProblem("this command", b.name(), client.DialFailureOf(b.dialError), fmt.Sprint(b.dialError))
}

// clockSkew returns a problem if a running broker has a wrong clock. Retention and the checks of timestamps depend on it.
func (b *probedBroker) clockSkew() *problem {
	if b.Fenced || b.clockAhead.Abs() <= clockSkewMax {
		return nil
	}
	direction := "ahead of"
	if b.clockAhead < 0 {
		direction = "behind"
	}
	return newProblem(problemClock, "synchronise the clocks, for example with NTP",
		"the clock of %s is %s %s the clock of the active controller", b.name(), b.clockAhead.Abs().Round(100*time.Millisecond), direction)
}

// notes describes a broker without a problem. A failed connection is only a note while the broker sends heartbeats.
func (b *probedBroker) notes() []string {
	switch {
	case b.HeldFenced() || b.Drained():
		return []string{fmt.Sprintf("an operator has %s %s; `skiff broker resume %d` ends that", brokerHold(b.Broker), b.name(), b.ID)}
	case b.dialError != nil:
		return []string{fmt.Sprintf("%s is not fenced, but this machine cannot reach it: %v", b.name(), b.dialError)}
	case !b.expires.IsZero():
		return expiryNote(b.name(), b.expires, time.Now())
	}
	return nil
}
