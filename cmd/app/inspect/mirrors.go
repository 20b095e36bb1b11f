package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Mirror sums up one mirror over all brokers. A nil number is unknown.
type Mirror struct {
	fsm.Mirror `json:"-"`
	// Following and Promoted count topics.
	Following  int              `json:"following_topics"`
	Promoted   int              `json:"promoted_topics"`
	Partitions MirrorPartitions `json:"partitions"`
	// LagSeconds is the age of the oldest copy, which is LagPartition. It grows while the source is down.
	LagSeconds   *float64 `json:"lag_seconds"`
	LagPartition string   `json:"lag_partition,omitempty"`
	// LagRecords and the next three are also unknown while a partition cannot read the source. LagBytes is an estimate.
	LagRecords *int64 `json:"lag_records"`
	LagBytes   *int64 `json:"lag_bytes"`
	// Progress is the share of the bytes that is here, from 0 to 1.
	Progress         *float64 `json:"progress"`
	RemainingSeconds *float64 `json:"remaining_seconds"`
	// SizeBytes counts one replica of each partition. CopyRate is in bytes per second.
	SizeBytes int64 `json:"size_bytes"`
	CopyRate  int64 `json:"copied_bytes_per_second"`
	// ContactSeconds is the time since any broker had a response from the source.
	ContactSeconds *float64 `json:"last_contact_seconds"`
	// Problems has the most important first. ProblemsOmitted counts those that did not fit into the brokers' reports.
	Problems        []MirrorProblem `json:"problems"`
	ProblemsOmitted int             `json:"problems_omitted"`
}

// MirrorPartitions counts the partitions of the topics that follow a mirror. The four states add up to Total.
type MirrorPartitions struct {
	Total   int `json:"total"`
	Copying int `json:"copying"`
	// Waiting ones continue by themselves, or are paused. Stopped ones need an operator.
	Waiting int `json:"waiting"`
	Stopped int `json:"stopped"`
	// Unknown ones have no leader, or their leader has not reported them.
	Unknown int `json:"unknown"`
}

// MirrorProblem is one cause in one topic, in one group, or in the whole mirror.
type MirrorProblem struct {
	Cause quorumv1.MirrorCause `json:"-"`
	// Code names the cause for scripts, such as "diverged".
	Code  string `json:"cause"`
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"`
	// Partitions counts the topic's partitions that have the problem. Brokers have reported it.
	Partitions int     `json:"partitions,omitempty"`
	Brokers    []int32 `json:"brokers"`
	Seconds    float64 `json:"duration_seconds"`
	// Note is set if the mirror needs no repair.
	Note bool `json:"note"`
	// Text is a sentence without the mirror's name. Step has the fix.
	Text string `json:"text"`
	advice.Step
}

// Mirrors merges the result of [Cluster.HealthReports] into one summary for each mirror of img, sorted by name.
func Mirrors(img *fsm.Image, reports map[int32]*quorumv1.HealthReport) (list []Mirror) {
	for record := range img.Mirrors() {
		s := mirrorSum{Mirror: Mirror{Mirror: record}, led: map[int32]int{}}
		s.countTopics(img)
		for b := range img.Brokers() {
			r := reports[b.ID]
			if r.GetHealth().GetBrokerEpoch() != b.Epoch || Milliseconds(r.GetAgeMs()) > HealthAgeMax {
				continue
			}
			for _, h := range r.GetHealth().GetMirrors() {
				if h.GetName() == record.Name {
					s.addReport(b.ID, h, r.GetAgeMs())
				}
			}
		}
		s.mergeProblems()
		s.settleLag()
		list = append(list, s.Mirror)
	}
	return list
}

// mirrorSum is a Mirror that is being summed up.
type mirrorSum struct {
	Mirror
	// led counts the partitions of each leader.
	led                         map[int32]int
	lagMs, lagRecords, lagBytes int64
	unmeasured                  bool
	reported                    []reportedProblem
}

type reportedProblem struct {
	*quorumv1.MirrorProblem
	broker int32
}

func (s *mirrorSum) countTopics(img *fsm.Image) {
	for t := range img.TopicMirrors() {
		if topic, exists := img.Topic(t.TopicID); t.Mirror == s.Name && t.Promoted {
			s.Promoted++
		} else if t.Mirror == s.Name && exists {
			s.Following++
			for _, p := range topic.Partitions() {
				s.Partitions.Total++
				s.led[p.Leader]++
			}
		}
	}
	s.Partitions.Unknown = s.Partitions.Total
}

func (s *mirrorSum) addReport(broker int32, h *quorumv1.MirrorHealth, ageMs int64) {
	if age := float64(h.GetContactAgeMs()+ageMs) / 1000; h.GetContactAgeMs() >= 0 {
		s.ContactSeconds = new(min(age, *cmp.Or(s.ContactSeconds, &age)))
	}
	for _, p := range h.GetProblems() {
		s.reported = append(s.reported, reportedProblem{p, broker})
	}
	s.ProblemsOmitted += int(h.GetProblemsOmitted())
	left := s.led[broker] // a report can be older than an election or a promotion
	if left == 0 {
		return
	}
	count := func(state *int, n int32) {
		taken := min(int(n), left)
		*state, left, s.Partitions.Unknown = *state+taken, left-taken, s.Partitions.Unknown-taken
	}
	count(&s.Partitions.Stopped, h.GetStopped())
	count(&s.Partitions.Waiting, h.GetWaiting())
	count(&s.Partitions.Copying, h.GetCopying())
	s.unmeasured = s.unmeasured || h.GetUnmeasured() > 0
	s.lagRecords, s.lagBytes = s.lagRecords+h.GetLagRecords(), s.lagBytes+h.GetLagBytes()
	s.SizeBytes, s.CopyRate = s.SizeBytes+h.GetSizeBytes(), s.CopyRate+h.GetBytesPerSecond()
	if h.GetLagMs() > s.lagMs {
		s.lagMs, s.LagPartition = h.GetLagMs(), h.GetLagPartition()
	}
}

// settleLag sets the numbers that are known. A lag of 0 must mean that nothing is left to copy.
func (s *mirrorSum) settleLag() {
	if s.Partitions.Total == 0 || s.Partitions.Unknown > 0 || s.unmeasured {
		s.LagPartition = ""
		return
	}
	s.LagSeconds = new(float64(s.lagMs) / 1000)
	if s.Paused || s.Partitions.Stopped > 0 || slices.ContainsFunc(s.Problems, func(p MirrorProblem) bool {
		return p.Cause <= quorumv1.MirrorCause_MIRROR_CAUSE_DENIED && s.Partitions.Waiting > 0
	}) {
		return
	}
	s.LagRecords, s.LagBytes = new(s.lagRecords), new(s.lagBytes)
	if s.lagRecords == 0 {
		s.Progress, s.RemainingSeconds = new(1.0), new(0.0)
	} else if s.lagBytes > 0 {
		s.Progress = new(float64(s.SizeBytes) / float64(s.SizeBytes+s.lagBytes))
		if s.CopyRate > 0 {
			s.RemainingSeconds = new(float64(s.lagBytes) / float64(s.CopyRate))
		}
	}
}

// mergeProblems joins what several brokers report about one cause and subject. The lowest partition has the detail.
func (s *mirrorSum) mergeProblems() {
	slices.SortStableFunc(s.reported, func(a, b reportedProblem) int {
		return cmp.Or(cmp.Compare(a.GetCause(), b.GetCause()), cmp.Compare(a.GetTopic(), b.GetTopic()),
			cmp.Compare(a.GetGroup(), b.GetGroup()), cmp.Compare(a.GetPartitionId(), b.GetPartitionId()))
	})
	s.Problems = []MirrorProblem{}
	for rest := s.reported; len(rest) > 0; {
		first, brokers := rest[0], map[int32]bool{}
		p := MirrorProblem{Cause: first.GetCause(), Topic: first.GetTopic(), Group: first.GetGroup()}
		for ; len(rest) > 0 && rest[0].GetCause() == p.Cause && rest[0].GetTopic() == p.Topic &&
			rest[0].GetGroup() == p.Group; rest = rest[1:] {
			p.Partitions, brokers[rest[0].broker] = p.Partitions+int(rest[0].GetPartitions()), true
			p.Seconds = max(p.Seconds, float64(rest[0].GetDurationMs())/1000)
		}
		p.Brokers = slices.Sorted(maps.Keys(brokers))
		p.Code = strings.ToLower(strings.TrimPrefix(p.Cause.String(), "MIRROR_CAUSE_"))
		p.Text, p.Step = p.explain(s.Name, s.ContactSeconds != nil && *s.ContactSeconds < min(p.Seconds, 10))
		p.Text = human.Printable(fmt.Sprintf("%s: %s (%s)", p.subject(first.GetPartitionId()), p.Text, first.GetDetail()))
		s.Problems = append(s.Problems, p)
	}
}

func (p *MirrorProblem) subject(partition int32) string {
	switch {
	case p.Group != "":
		return "group " + p.Group
	case p.Topic == "" && len(p.Brokers) == 1:
		return fmt.Sprint("broker ", p.Brokers[0])
	case p.Topic == "":
		return "brokers " + human.List(p.Brokers)
	case p.Partitions > 1:
		return fmt.Sprintf("%s-%d and %s", p.Topic, partition, human.Count(p.Partitions-1, "more partition"))
	case p.Partitions == 1:
		return fmt.Sprintf("%s-%d", p.Topic, partition)
	}
	return "topic " + p.Topic
}

// explain returns the effect and the fix of the cause, and sets Note. sourceUp means that the source has just
// responded to some broker, although the problem lasts.
func (p *MirrorProblem) explain(mirror string, sourceUp bool) (effect string, fix advice.Step) {
	// The source chooses the name. It must match only itself, and must not become a flag.
	pattern := strings.ReplaceAll(p.Topic, ".", "[.]")
	if rest, dashed := strings.CutPrefix(pattern, "-"); dashed {
		pattern = "[-]" + rest
	}
	next, status := advice.Next, advice.Command("mirror status", mirror, "")
	keep := next("`skiff mirror promote %s %s --source-lost`", mirror, pattern)
	remove := advice.Command("topic delete", p.Topic, "")
	switch p.Cause {
	case quorumv1.MirrorCause_MIRROR_CAUSE_FILE:
		return "the file for the source cannot be used", next("put a valid %s.properties into mirror.config.dir of every broker; `skiff mirror check --source-config FILE` tests it", mirror)
	case quorumv1.MirrorCause_MIRROR_CAUSE_WRONG_CLUSTER:
		return "the address leads to a cluster that the mirror cannot follow", next("correct bootstrap.servers in %s.properties on the brokers; `skiff mirror check --source-config FILE` shows where it leads", mirror)
	case quorumv1.MirrorCause_MIRROR_CAUSE_SOURCE:
		if sourceUp {
			return "the source cannot be read", next("the source is running, so check its brokers, the network, and %s.properties in mirror.config.dir of broker %d; `skiff mirror check --source-config FILE` tests a file", mirror, p.Brokers[0])
		}
		return "the source cannot be read", next("check the source and the login with `skiff mirror check --source-config FILE`; the brokers keep trying. If the source is lost, run `skiff mirror promote %s .* --source-lost`", mirror)
	case quorumv1.MirrorCause_MIRROR_CAUSE_DIVERGED, quorumv1.MirrorCause_MIRROR_CAUSE_RECREATED:
		return "stopped, because the source differs from the copy", next("keep the copy with %s, which is also right if a restore has undone its promotion; or give up the records that exist only here with %s, and the mirror copies the source's version", keep, remove)
	case quorumv1.MirrorCause_MIRROR_CAUSE_DELETED:
		return "stopped, because it was deleted on the source", next("keep the copy with %s, or run %s", keep, remove)
	case quorumv1.MirrorCause_MIRROR_CAUSE_BAD_BATCH:
		return "stopped at a record batch that cannot be copied", next("if it is too large, raise socket.request.max.bytes here; otherwise keep the records before it with %s, and move the rest with a consumer and a producer", keep)
	case quorumv1.MirrorCause_MIRROR_CAUSE_DENIED:
		return "the source denies access", next("on the source, give the user of %s.properties Read and DescribeConfigs on the topics, and Describe on the groups; `skiff mirror check --source-config FILE` tests it", mirror)
	case quorumv1.MirrorCause_MIRROR_CAUSE_NAME_TAKEN:
		return "not copied, because its name is taken", next("look at it with %s; if it is not needed, for example because a client created it by using it, run %s; otherwise add it to --exclude-topics of the mirror", advice.Command("topic describe", p.Topic, ""), remove)
	case quorumv1.MirrorCause_MIRROR_CAUSE_TOPIC_REFUSED:
		return "the controller has not created or changed it", next("remove that cause, and the brokers try again; or leave a new topic out with `skiff mirror alter %s --exclude-topics PATTERN`", mirror)
	case quorumv1.MirrorCause_MIRROR_CAUSE_NO_SPACE:
		return "waits for disk space, to leave the rest to producers", next("free disk space or add brokers; `skiff broker list` shows the disks")
	case quorumv1.MirrorCause_MIRROR_CAUSE_LOCAL:
		return "waits for this cluster", next("repair the brokers or the quorum first, and the mirror continues; `skiff quorum status` and `skiff broker list` show them")
	case quorumv1.MirrorCause_MIRROR_CAUSE_SKIPPED:
		p.Note = true
		return "the source deleted records before they were copied", next("consumers here skip them without an error; raise the retention on the source, or the mirror's --rate; %s shows the lag", status)
	case quorumv1.MirrorCause_MIRROR_CAUSE_OPEN_TRANSACTION:
		p.Note = p.Seconds < 15*60 // the default of transaction.max.timeout.ms, after which it hangs
		return "waits for an open transaction on the source", next("let its producer end it, or wait for its transaction.timeout.ms; after 15 minutes it hangs, and `skiff mirror check --source-config FILE` lists it")
	case quorumv1.MirrorCause_MIRROR_CAUSE_GROUP_OFFSETS:
		return "committed offsets are not copied", next("check that the user of %s.properties may describe the groups on the source, and run `skiff mirror sync %s --group GROUP` before a group moves", mirror, mirror)
	case quorumv1.MirrorCause_MIRROR_CAUSE_GROUP_ON_BOTH_SIDES:
		p.Note = true
		return "commits on both sides, so its offsets here do not follow the source", next("stop it on one side; to take the source's offsets, run `skiff mirror sync %s --group=%s --force`", mirror, p.Group)
	case quorumv1.MirrorCause_MIRROR_CAUSE_UNSPECIFIED:
	}
	return "has a problem that this build does not know", next("read the log of broker %d", p.Brokers[0])
}

// ResumeMirror returns the step for a paused mirror. A restore pauses all, and can undo a promotion.
func ResumeMirror(name string) advice.Step {
	return advice.Next("if a restore has undone a promotion, repeat that with `skiff mirror promote %s TOPIC --source-lost`; then run `skiff mirror alter %s --paused=false`", name, name)
}
