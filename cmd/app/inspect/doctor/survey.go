package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// heartbeatWait is how long doctor waits for a broker's next heartbeat. It exceeds the longest interval that the
// default session timeout allows.
const heartbeatWait = 5 * time.Second

// brokerSurvey holds what doctor has found out about the brokers.
type brokerSurvey struct {
	image   *fsm.Image
	brokers []*probedBroker
	// waiting is the result of waitingPartition.
	waiting *Finding
	// hanging and hangingError are the results of findHanging.
	hanging      []txn.OpenTransaction
	hangingError error
	// now is the time of the survey.
	now time.Time
	// clientAddresses are the brokers' addresses from the command line or a local cluster. If there are any, this
	// machine is meant to reach the brokers.
	clientAddresses []string
	// cluster is the name in the certificates of the nodes. It may be empty.
	cluster string
}

// probedBroker is a registered broker with its health report and the result of one connection to each listener.
type probedBroker struct {
	*fsm.Broker
	probes []listenerProbe
	// dialError is nil if the listener that this command would use has responded.
	dialError error
	// health is its last report in the current broker epoch, and healthAge the age of that.
	// It is nil before the first report.
	health    *quorumv1.BrokerHealth
	healthAge time.Duration
	// reaches lists the quorum nodes that have a current report.
	reaches []int32
	// controller is the id of the active controller, or -1.
	controller int32
	// refusal says why the controller last refused to register a fenced broker. It may be empty.
	refusal string
	// clockAhead is how far its clock is at least ahead of the active controller's, or behind if it is negative.
	clockAhead time.Duration
	// heardMs is the time of its last heartbeat before the connection attempt, or -1 if this controller has had none.
	heardMs int64
	// metadataLag is how long its heartbeats have shown outdated metadata.
	metadataLag time.Duration
	// silent is true if doctor has waited for its next heartbeat in vain.
	silent bool
	// localFix is its entry in LocalFixes.nodes.
	localFix advice.Step
	// localExit is its entry in LocalFixes.Exits.
	localExit string
}

// current returns the health report if it describes the present, and nil otherwise.
func (b *probedBroker) current() *quorumv1.BrokerHealth {
	if b.healthAge > inspect.HealthAgeMax {
		return nil
	}
	return b.health
}

// broker returns nil if the id is not registered.
func (s *brokerSurvey) broker(id int32) *probedBroker {
	i, found := slices.BinarySearchFunc(s.brokers, id, func(b *probedBroker, id int32) int { return cmp.Compare(b.ID, id) })
	if !found {
		return nil
	}
	return s.brokers[i]
}

// fetchBrokers reads the metadata from status.reference(), which must exist, and surveys its brokers.
func fetchBrokers(ctx context.Context, c *inspect.Cluster, status Quorum) (*brokerSurvey, error) {
	node := status.Reference()
	quorum, err := c.Config().DialQuorum([]string{node.Address}) // the client of c may be bound to another cluster
	if err != nil {
		return nil, err
	}
	defer quorum.Close()
	img := status.image
	if img == nil || img.Lineage().ID != node.LineageID {
		img, err = quorum.PublicImage(ctx, node.Address, nil)
		if img == nil || img.AppliedOffset() < node.MetadataOffset {
			return nil, fmt.Errorf("read the metadata: %w", cmp.Or(err, context.DeadlineExceeded))
		}
	}
	deadline := time.Now().Add(heartbeatWait)
	s, err := surveyBrokers(ctx, c, quorum, status, img)
	if err != nil || !node.Active {
		return s, err
	}
	if err := cmp.Or(s.awaitFirstReports(ctx, quorum, node), s.awaitRefusals(ctx, quorum, node)); err != nil {
		return nil, err
	}
	s.waiting = waitingPartition(ctx, quorum, img)
	return s, s.findSilent(ctx, quorum, node.Address, deadline)
}

// awaitFirstReports waits a while for the brokers that have only just started.
func (s *brokerSurvey) awaitFirstReports(ctx context.Context, quorum *client.Client, node *inspect.Node) error {
	isNew := func(b *probedBroker) bool { return b.Active() && b.dialError == nil && b.health == nil }
	for slices.ContainsFunc(s.brokers, isNew) &&
		time.Since(s.now) < inspect.HealthAgeMax/2 && sleep.For(ctx, inspect.NodePoll) {
		reports, err := quorum.ListHealth(ctx, node.Address)
		if err != nil {
			return err
		}
		s.addHealth(node.ID, reports)
	}
	return nil
}

// surveyBrokers connects to every broker of img, and reads their reports from all nodes. Only the active controller has
// their clocks and refusals.
func surveyBrokers(ctx context.Context, c *inspect.Cluster, quorum *client.Client, status Quorum, img *fsm.Image) (*brokerSurvey, error) {
	node := status.Reference()
	progress, err := quorum.QuorumObservers(ctx, node.Address)
	if err != nil {
		return nil, err
	}
	s := &brokerSurvey{image: img, now: time.Now(), clientAddresses: c.Config().ClientAddresses}
	if names := NodeNames(node.Response.Status); len(names) > 0 {
		s.cluster = names[0].Cluster
	}
	var probes sync.WaitGroup
	for b := range img.Brokers() {
		p := &probedBroker{Broker: b, controller: status.ActiveID, localFix: status.local.Nodes[b.ID], localExit: status.local.Exits[b.ID]}
		s.brokers = append(s.brokers, p)
		probes.Go(func() { p.probes, p.dialError = probeBroker(ctx, c.Config(), img.ClusterID(), b) })
		if b.Fenced && node.Active {
			probes.Go(func() {
				if resp, err := quorum.Diagnose(ctx, &controllerv1.DiagnoseRequest{BrokerId: &b.ID}); err == nil {
					p.refusal = resp.GetRefusedRegistration()
				}
			})
		}
	}
	reports, err := fetchHealth(ctx, quorum, status)
	probes.Wait()
	s.addObservers(progress.GetObservers())
	for i, n := range status.Nodes {
		s.addHealth(n.ID, reports[i])
	}
	return s, err
}

// fetchHealth returns the reports of each element of status.Nodes. It fails only if the reference node does, because
// the others have the same reports, unless a link is cut.
func fetchHealth(ctx context.Context, c *client.Client, status Quorum) (reports [][]*quorumv1.HealthReport, failed error) {
	ctx, cancel := context.WithTimeout(ctx, inspect.HungAfter)
	defer cancel()
	known := status.Reference()
	reports = make([][]*quorumv1.HealthReport, len(status.Nodes))
	var all sync.WaitGroup
	for i, n := range status.Nodes {
		if n.Lineage != known.Lineage {
			continue
		}
		all.Go(func() {
			var err error
			if reports[i], err = c.ListHealth(ctx, n.Address); n.Directory == known.Directory {
				failed = err
			}
		})
	}
	all.Wait()
	return reports, failed
}

func (s *brokerSurvey) addObservers(list []*quorumv1.Observer) {
	for _, o := range list {
		if b := s.broker(o.GetBrokerId()); b != nil {
			b.clockAhead, b.heardMs = inspect.Milliseconds(o.GetClockAheadMs()), o.GetHeardMs()
			if o.GetCaughtUpMs() > 0 {
				b.metadataLag = inspect.Milliseconds(o.GetHeardMs() - o.GetCaughtUpMs())
			}
		}
	}
}

// addHealth adds the reports of one node, and keeps the newest of each broker.
func (s *brokerSurvey) addHealth(node int32, reports []*quorumv1.HealthReport) {
	for _, r := range reports {
		b, age := s.broker(r.GetBrokerId()), inspect.Milliseconds(r.GetAgeMs())
		if b == nil || r.GetHealth().GetBrokerEpoch() != b.Epoch {
			continue
		}
		if b.health == nil || age < b.healthAge {
			b.health, b.healthAge = r.GetHealth(), age
		}
		if age <= inspect.HealthAgeMax && !slices.Contains(b.reaches, node) {
			b.reaches = append(b.reaches, node)
		}
	}
}

// findSilent finds the brokers that have failed, but are not fenced yet. A failed connection does not prove that,
// because administrators often cannot reach the clients' network. So it waits until deadline for their next heartbeat.
func (s *brokerSurvey) findSilent(ctx context.Context, c *client.Client, controller string, deadline time.Time) error {
	suspects := map[int32]*probedBroker{}
	for _, b := range s.brokers {
		if !b.Fenced && b.localFix.Fix == "" && (b.dialError != nil || b.heardMs < 0 || b.isCutFromController()) {
			suspects[b.ID] = b
		}
	}
	for expired := false; len(suspects) > 0 && !expired; {
		if !sleep.For(ctx, inspect.NodePoll) {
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
