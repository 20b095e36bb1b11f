package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// metadataLagMax is how long a broker may have outdated metadata. It normally applies a change within milliseconds.
const metadataLagMax = 8 * time.Second

// awaitedFix is the way out for partitions that wait for a dead broker after a restore or a recovery.
const awaitedFix = "partitions have no leader until it returns; if it is gone for good, check `skiff quorum awaiting`, then run `skiff elect --awaiting`"

// addTo appends the state of the brokers and partitions to a report. The problems come in three groups: faults of
// brokers and links, their effects on partitions, and what does not affect clients yet.
func (s *brokerSurvey) addTo(r *Report) {
	causes, partitions := s.causes(), s.countPartitions()
	var later []*Finding
	active := 0
	for _, b := range s.brokers {
		if !blames(causes, b.ID) && !s.image.Removing(b.ID) { // examineBalance describes a removal
			for _, note := range b.notes(s.image, s.now) {
				r.add(note.Of(b.ID))
			}
		}
		r.add(append(b.journalNotes(), b.failedReload().Of(b.ID))...)
		later = append(later, b.nearlyFull(s.image), givenUpProblem(b.ID, b.health).Of(b.ID), b.clockSkew().Of(b.ID))
		if b.Active() && !b.silent && b.localFix.Fix == "" {
			active++
		}
	}
	effects := append(s.replication(partitions, causes), s.transactions()...)
	effects, later = append(effects, s.refusals()...), slices.Concat(later, s.uncompactedInternalTopics(), s.mirrors())
	r.add(slices.Concat(causes, byCause(append(effects, cmp.Or(s.waiting, s.leaderless()))), byCause(later))...)
	if len(s.brokers) == 0 {
		r.add(finding.Note(finding.NodeDown, next("start a broker, and read its log if it exits"),
			"no broker is registered, so clients cannot connect"))
	}
	r.add(s.longTransactions()...)
	r.add(s.uncleanNote(), s.cappedMinISRNote())
	r.add(append(s.transactionsTopicNotes(), s.thinInternalTopicNotes()...)...)
	r.State = append(r.State, fmt.Sprintf("%d of %d brokers are active; %d of %d partitions have no leader, %d are below min.insync.replicas, %d are under-replicated",
		active, len(s.brokers), s.image.NumLeaderless(), s.image.NumPartitions(),
		partitions.underMinISR.count, partitions.underReplicated))
}

// causes returns at most one fault of each broker, and those of the links between the other brokers.
func (s *brokerSurvey) causes() []*Finding {
	var list []*Finding
	for _, b := range s.brokers {
		p := cmp.Or(b.expiredCertificate(s.now), s.unusableCertificate(b),
			b.problem(s.image), s.mixedProtocols(b), s.listenerProblem(b))
		if p != nil && p.Kind == finding.NodeDown && b.isAwaited(s.image) {
			p.Step = next("%s; "+awaitedFix, p.Step)
		}
		if p != nil && p.Kind == finding.NodeDown && explain.IsReplaced(s.image, b.Broker) {
			p.Step = next("it has no replicas, so run `skiff broker remove %d` if it will not return; otherwise %s",
				b.ID, p.Step)
		}
		list = append(list, p.Of(b.ID))
	}
	return s.withLinks(list)
}

// withLinks completes and sorts the faults of brokers. Some may be nil.
func (s *brokerSurvey) withLinks(list []*Finding) []*Finding {
	list = byCause(list)
	list = byCause(append(list, s.links(list)...))
	for _, p := range list {
		p.Blocks = true
	}
	return list
}

// blames reports whether one of the problems is about the broker.
func blames(problems []*Finding, broker int32) bool {
	return slices.ContainsFunc(problems, func(p *Finding) bool { return slices.Contains(p.Brokers, broker) })
}

// leaderless names one partition without a leader, or returns nil.
func (s *brokerSurvey) leaderless() *Finding {
	for id := range s.image.Leaderless() {
		if topic, ok := s.image.Topic(id.Topic); ok {
			name := fmt.Sprintf("%s-%d", topic.Name(), id.Partition)
			return finding.New(finding.NotReady, next("run `skiff explain %s`", name), "partition %s has no leader", name)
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

func (b *probedBroker) startFix() advice.Step {
	fix := next("start it, and read its log if it exits")
	if b.dialError != nil && client.DialFailureOf(b.dialError) != quorumv1.DialFailure_DIAL_FAILURE_REFUSED &&
		b.health.GetExitError() == "" {
		fix = next("check its machine and the network to it, and whether its process hangs; if it has stopped, %s", fix)
	}
	fix = b.localFix.Or(fix)
	if d := firstFull(b.health); d != nil {
		return next("first free space in %s, because a full broker cannot copy records; then %s", d.GetPath(), fix)
	}
	return fix
}

// problem returns the most basic fault of the broker itself, or nil.
func (b *probedBroker) problem(img *fsm.Image) *Finding {
	if p := b.certificateProblem(); p != nil || b.HeldFenced() {
		return p
	}
	if b.Fenced && b.refusal != "" {
		return finding.New(finding.Refused,
			next("correct that, on this broker or on another one that the message names; then start %s again", b.name()),
			"the controller refuses to register %s: %s", b.name(), b.refusal)
	}
	if p := cmp.Or(b.brokenDirectory(), b.livenessProblem()); p != nil {
		return p
	}
	return cmp.Or(b.fullDirectory(img), b.offlineReplicas(img), b.metadataProblem(), b.recoveringDisk())
}

// livenessProblem explains why the active controller gets no heartbeats, or returns nil.
func (b *probedBroker) livenessProblem() *Finding {
	const reachFix = "read its log, and check that it can reach the quorum; if all quorum nodes have moved, restart it with their new addresses"
	switch {
	case b.health.GetExitError() != "":
		return finding.New(finding.NodeDown, next("correct that, then %s", b.startFix()), "%s has exited: %s",
			b.name(), b.health.GetExitError())
	case b.localExit != "":
		return finding.New(finding.NodeDown, b.startFix(), "%s has exited: %s", b.name(), b.localExit)
	case (b.Fenced || b.silent) && b.localFix.Fix == "" && b.isCutFromController():
		return finding.New(finding.Link, next(reachFix), "%s runs, but cannot reach node %d, the active controller; %s",
			b.name(), b.controller, b.otherNodes())
	case b.Fenced && b.dialError != nil:
		return finding.New(finding.NodeDown, b.startFix(), "%s is fenced and does not answer: %v", b.name(), b.dialError)
	case b.localFix.Fix != "":
		return finding.New(finding.NodeDown, b.startFix(), "%s does not answer", b.name())
	case b.silent && b.dialError != nil:
		return finding.New(finding.NodeDown, b.startFix(), "%s has sent no heartbeat for %s and does not answer: %v",
			b.name(), heartbeatWait, b.dialError)
	case b.silent:
		return finding.New(finding.NotReady, next(reachFix),
			"%s has sent no heartbeat to node %d, the active controller, although its port is open", b.name(), b.controller)
	case b.Fenced:
		return finding.New(finding.NotReady, next(reachFix),
			"%s is fenced although its port is open; node %d, the active controller, has not unfenced it",
			b.name(), b.controller)
	}
	return nil
}

// isCutFromController reports whether the broker runs, but its reports no longer reach the active controller.
func (b *probedBroker) isCutFromController() bool {
	return b.health != nil && b.dialError == nil && !slices.Contains(b.reaches, b.controller)
}

func (b *probedBroker) otherNodes() string {
	if len(b.reaches) == 0 {
		return "it reaches no other quorum node either"
	}
	return "it reaches the quorum nodes " + inspect.IDs(b.reaches)
}

// metadataProblem finds a broker that sends heartbeats, but does not learn of new topics and leaders.
func (b *probedBroker) metadataProblem() *Finding {
	if cause := b.current().GetMetadataError(); cause != "" {
		return finding.New(finding.NotReady, next("read its log; if its build is older than the cluster's level, upgrade it"),
			"%s cannot use the metadata: %s", b.name(), cause)
	}
	if b.metadataLag > metadataLagMax {
		return finding.New(finding.NotReady, next("check the disk of its metadata log, and read its log"),
			"%s has had outdated metadata for %s", b.name(), human.Duration(b.metadataLag))
	}
	return nil
}

// clockSkew returns a problem if a running broker has a wrong clock.
// Retention and the checks of timestamps depend on it.
func (b *probedBroker) clockSkew() *Finding {
	if b.Fenced || b.clockAhead.Abs() <= clockSkewMax {
		return nil
	}
	direction := "ahead of"
	if b.clockAhead < 0 {
		direction = "behind"
	}
	return finding.New(finding.Clock, next("synchronise the clocks, for example with NTP"),
		"the clock of %s is %s %s the clock of the active controller",
		b.name(), b.clockAhead.Abs().Round(100*time.Millisecond), direction)
}

// notes describes a broker without a problem.
func (b *probedBroker) notes(img *fsm.Image, now time.Time) []*Finding {
	if s := (explain.Facts{Image: img}).OfBroker(b.ID); s.Level != finding.LevelOK {
		return []*Finding{finding.Note(finding.Maintenance, s.Step, "%s", s.Cause)}
	}
	var notes []*Finding
	if b.Cordoned() {
		notes = append(notes, finding.Note(finding.Maintenance, next("to end that, remove the key and restart the broker"),
			"%s gets no new replicas, because cordoned.log.dirs has all its directories", b.name()))
	}
	if b.current() == nil {
		notes = append(notes, finding.Note(finding.Unchecked, advice.Step{},
			"%s has sent no recent health report, so its disks were not checked", b.name()))
	}
	unexplained := func(p listenerProbe) bool {
		return p.err != nil && !p.rejectsClient() && !(p.dropped() && b.connectionRefusal() != nil)
	}
	if i := slices.IndexFunc(b.probes, unexplained); i >= 0 {
		p := b.probes[i]
		checks := networkChecks(p.Address(), client.DialFailureOf(p.err), p.connected)
		if !p.connected || errors.Is(p.err, errOtherBroker) {
			checks = "its advertised.listeners, " + checks
		}
		notes = append(notes, finding.Note(finding.Unchecked, next("if clients or followers cannot either, check %s", checks),
			"%s is not fenced, but this machine cannot reach it on listener %s at %s: %v", b.name(), p.Name, p.Address(), p.err))
	}
	if listener, expires := b.firstExpiry(); listener != "" {
		notes = append(notes, expiryNote(b.name(), expires, now))
	}
	return notes
}

// failedReload is also reported beside a problem of the broker, because the new files may have been meant to repair it.
func (b *probedBroker) failedReload() *Finding {
	for _, c := range b.current().GetCertificates() {
		if c.GetReloadError() != "" {
			return reloadNote(b.name(), c.GetReloadError())
		}
	}
	return nil
}
