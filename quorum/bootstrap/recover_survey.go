package bootstrap

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

const (
	// witnessWait is how long a recovery waits for the reports of brokers, and for survivors to notice that their
	// leader is gone. Both normally take about two seconds.
	witnessWait = 10 * time.Second
	// surveyInterval is the time between two surveys during that wait.
	surveyInterval = 500 * time.Millisecond
)

// survey is the result of inspecting every known address once.
type survey struct {
	recovery.Evidence
	copies []Copy
	// elsewhere holds the running brokers that report only to nodes outside the new quorum.
	elsewhere []int32
}

func (s *survey) witnesses() []recovery.Witness {
	list := make([]recovery.Witness, len(s.copies))
	for i, c := range s.copies {
		list[i] = c.Witness
	}
	return list
}

// collect repeats the survey until it has found all members and brokers, or until witnessWait has passed. It sets the
// choice, the image and the report.
func (f *recoverFlow) collect(ctx context.Context) (*survey, error) {
	for deadline := time.Now().Add(witnessWait); ; {
		last, tried := !time.Now().Before(deadline), len(f.addresses)
		s, err := f.survey(ctx)
		if err != nil {
			return nil, err
		}
		if err = s.CheckNoLeader(); err == nil {
			err = f.chooseCopy(ctx, s)
		}
		if len(f.addresses) > tried {
			continue
		}
		if last || err == nil && len(f.report.Unknown.AbsentBrokers) == 0 {
			return s, err
		}
		if !sleep.For(ctx, surveyInterval) {
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

// chooseCopy chooses the best copy of a survey and loads it.
func (f *recoverFlow) chooseCopy(ctx context.Context, s *survey) (err error) {
	switch f.choice, err = recovery.Choose(s.witnesses()); {
	case errors.Is(err, recovery.ErrNoCopy):
		return exit.Refused("start a surviving quorum node, or a broker that has these nodes in controller.quorum.bootstrap.servers; or pass a data directory with --witness; or restore a backup (docs/operate/recovery.md)", "%v", err)
	case err != nil:
		return exit.Refused("stop the process that does not belong here, or select a cluster with --cluster-id", "%v", err)
	}
	source, end := f.choice.Source, f.choice.End
	loaded := func() bool {
		return f.image != nil && f.image.Lineage().ID == source.Lineage && recovery.PositionOf(f.image) == end
	}
	if !loaded() {
		f.opts.Progress(fmt.Sprintf("reading the metadata of %s, up to offset %d", source.Name, end.Next-1))
		from := s.copies[slices.IndexFunc(s.copies, func(c Copy) bool { return c.Name == source.Name })]
		if f.image, err = from.Load(ctx, end.Next); err != nil {
			return f.explainFailedLoad(ctx, s, fmt.Errorf("read the metadata of %s: %w", source.Name, err))
		}
		if !loaded() {
			return fmt.Errorf("the metadata of %s changed while it was being read", source.Name)
		}
	}
	if err := f.refuseIfOvertaken(s); err != nil {
		return err
	}
	var brokers []int32
	for b := range f.image.Brokers() {
		brokers = append(brokers, b.ID)
	}
	f.report = f.choice.Report(brokers)
	for _, m := range f.choice.Members(f.image) {
		f.addAddresses(m.Addresses...)
		if !f.isNewVoter(m.NodeID, m.Directory) && !slices.Contains(f.report.FormerNodes, m.NodeID) {
			f.report.FormerNodes = append(f.report.FormerNodes, m.NodeID)
		}
	}
	return nil
}

// refuseIfOvertaken refuses if the chosen copy is from an interrupted recovery or restore, and the old quorum has
// committed more. A lineage stops the old nodes only once it has had an active controller, so they may have run for
// weeks.
func (f *recoverFlow) refuseIfOvertaken(s *survey) error {
	if f.image.ClaimOffset() >= 0 || f.choice.Known > f.image.NextOffset() {
		return nil
	}
	for _, c := range s.copies {
		if c.Unusable == "" && slices.ContainsFunc(f.image.Lineage().Ancestors, func(a fsm.Ancestor) bool {
			return a.UUID == c.Lineage.UUID && a.ForkOffset < c.Committed.Next
		}) {
			source := f.choice.Source
			return exit.Refused(fmt.Sprintf("nothing was changed. To keep that metadata, start the nodes of lineage %s with empty directories; to drop it, stop or omit %s", source.Lineage, c.Name),
				"%s has lineage %s, which has never had an active controller, and lacks committed metadata that %s has",
				source.Name, source.Lineage, c.Name)
		}
	}
	return nil
}

// explainFailedLoad returns a refusal if a broker has an active controller, and cause otherwise. A broker also reports
// during an ordinary failover, but it no longer sends its copy once it has found the new controller.
func (f *recoverFlow) explainFailedLoad(ctx context.Context, s *survey, cause error) error {
	for _, c := range s.copies {
		alone, err := recovery.Choose([]recovery.Witness{c.Witness})
		if err != nil || c.Log == nil {
			continue
		}
		if img, err := c.Load(ctx, alone.End.Next); err == nil { // any quorum disk has the brokers' addresses
			sighting, err := f.askBrokers(ctx, img, f.AskBroker)
			return cmp.Or(err, sighting.Refusal(recovery.FixNoRecovery), cause)
		}
	}
	return cause
}

// survey inspects every known address once.
func (f *recoverFlow) survey(ctx context.Context) (*survey, error) {
	elapsed := time.Since(f.began)
	nodes, err := f.search(ctx, f.addresses, true)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if st := n.GetStatus(); st.GetRolledBack() != "" && !f.isOtherCluster(st.GetPlan().GetClusterId()) {
			f.noteRollback(n)
		}
	}
	s := &survey{Evidence: recovery.Evidence{Responses: map[string]recovery.Response{}, RolledBack: f.rolledBack}}
	for _, n := range nodes {
		if err := f.addNode(s, n); err != nil {
			return nil, inspectFailed(n.address, err)
		}
	}
	if err := f.addBrokers(s, nodes, elapsed); err != nil {
		return nil, err
	}
	for _, c := range f.Copies {
		f.excludeIfRolledBack(&c.Witness)
		s.copies = append(s.copies, c)
	}
	return s, nil
}

// noteRollback records the findings of a leader that has detected a rollback. Later surveys need them, because the node
// stops reporting them when the recovery is prepared.
func (f *recoverFlow) noteRollback(leader inspection) {
	st := leader.GetStatus()
	f.rolledBack, f.rolledBackLeader, f.lostBrokers, f.rolledBackBrokers = true, st.GetNodeId(), nil, nil
	f.rolledBackEnd = recovery.Position{Epoch: st.GetControllerEpoch(), Next: st.GetNextMetadataOffset()}
	for _, b := range leader.GetBrokers() {
		if b.GetLost() {
			f.lostBrokers = append(f.lostBrokers, b.GetBrokerId())
		} else {
			f.rolledBackBrokers = append(f.rolledBackBrokers, b.GetBrokerId())
		}
	}
}

// excludeIfRolledBack makes a copy unusable after a rollback, unless it certainly has changes that the quorum has lost.
// Any other copy may have followed the quorum since.
// Its offset may then be the highest, although it lacks those changes.
func (f *recoverFlow) excludeIfRolledBack(w *recovery.Witness) {
	if len(f.lostBrokers) == 0 || slices.Contains(f.lostBrokers, w.BrokerID) ||
		f.rolledBackEnd.Lacks(w.Committed, f.rolledBackEnd.Next-1) {
		return
	}
	w.Committed, w.Tail, w.Unusable = recovery.Position{}, nil, "it has the metadata of the disks that were rolled back"
	if !slices.Contains(f.rolledBackBrokers, w.BrokerID) {
		w.Unusable = "it may have the metadata of the disks that were rolled back; the leader can check that only for a broker that reports to it"
	}
}

// addNode adds a quorum node to the survey.
func (f *recoverFlow) addNode(s *survey, n inspection) error {
	if n.InspectResponse == nil {
		if n.refused {
			s.Responses[n.address] = recovery.Response{Refused: true}
		}
		return nil
	}
	st := n.GetStatus()
	directory, err := fsm.UUIDFromBytes(st.GetDirectoryId())
	if err != nil {
		return err
	}
	s.Responses[n.address] = recovery.Response{NodeID: st.GetNodeId(), Directory: directory}
	if n.GetDisk() == nil || f.isOtherCluster(n.GetDisk().GetClusterId()) ||
		slices.ContainsFunc(s.Survivors, func(m recovery.Survivor) bool { return m.Directory == directory }) {
		return nil
	}
	w, err := recovery.FromDisk(fmt.Sprintf("node %d at %s", st.GetNodeId(), n.address), n.GetDisk())
	if err != nil {
		return err
	}
	s.Survivors = append(s.Survivors, recovery.Survivor{
		NodeID: st.GetNodeId(), Directory: directory, Lineage: w.Lineage, Log: *w.Log, Faulty: st.GetFrozen() != "" ||
			w.Unusable != "",
		Leader: st.GetLeaderId(), Brokers: n.GetBrokers(), NewVoter: f.isNewVoter(st.GetNodeId(), directory),
		Interrupted: f.plan == nil && st.GetState() == quorumv1.NodeState_NODE_STATE_PREPARED,
	})
	for _, m := range w.Log.Members {
		f.addAddresses(m.Addresses...)
	}
	if f.rolledBack { // the disk may have reused positions, so it proves nothing
		w.Committed, w.Tail, w.Unusable = recovery.Position{}, nil, "the disk was rolled back"
	}
	s.copies = append(s.copies, Copy{Witness: w, Load: func(ctx context.Context, next int64) (*fsm.Image, error) {
		return f.nodes.download(ctx, n.address,
			&quorumv1.DownloadCopyRequest{Source: &quorumv1.DownloadCopyRequest_NextMetadataOffset{NextMetadataOffset: next}})
	}})
	return nil
}

func (f *recoverFlow) isNewVoter(id int32, directory fsm.UUID) bool {
	return bytes.Equal(f.status[id].GetDirectoryId(), directory.Bytes())
}

func (f *recoverFlow) isOtherCluster(id string) bool {
	return f.opts.ClusterID != "" && id != f.opts.ClusterID
}

// addBrokers adds the latest report of each broker. A broker's copy is available only if it has reported since the
// command started. elapsed is the time since that start.
func (f *recoverFlow) addBrokers(s *survey, nodes []inspection, elapsed time.Duration) error {
	latest, via := map[int32]*quorumv1.BrokerPosition{}, map[int32]string{}
	reachesVoter := map[int32]bool{}
	for _, n := range nodes {
		for _, b := range n.GetBrokers() {
			if slices.Contains(addressesOf(f.voters), n.address) {
				reachesVoter[b.GetBrokerId()] = true
			}
			id := b.GetBrokerId()
			if !f.isOtherCluster(b.GetClusterId()) && (latest[id] == nil || b.GetAgeMs() < latest[id].GetAgeMs()) {
				latest[id], via[id] = b, n.address
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(latest)) {
		w, err := recovery.FromBroker(latest[id])
		if err != nil {
			return inspectFailed(via[id], err)
		}
		if age := latest[id].GetAgeMs(); age >= elapsed.Milliseconds() {
			next := "start it, or pass its data directory with --witness"
			if slices.ContainsFunc(f.Copies, func(c Copy) bool { return c.BrokerID == id }) {
				next = "its data directory is used instead"
			}
			w.Unusable = fmt.Sprintf("its last report is %d s old; %s", age/1000, next)
		} else if !reachesVoter[id] {
			s.elsewhere = append(s.elsewhere, id)
		}
		if f.rolledBack { // the latest beats may come from the disks that were rolled back
			w.Announced, w.VerifiedMs = recovery.Position{}, 0
		}
		f.excludeIfRolledBack(&w)
		s.copies = append(s.copies, Copy{Witness: w, Load: func(ctx context.Context, _ int64) (*fsm.Image, error) {
			return f.nodes.download(ctx, via[id],
				&quorumv1.DownloadCopyRequest{Source: &quorumv1.DownloadCopyRequest_BrokerId{BrokerId: id}})
		}})
	}
	return nil
}
