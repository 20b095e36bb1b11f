package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// clockSkewMax is how far the clocks of two nodes may differ. The quorum's own timeouts do not depend on them,
// but certificates, tokens and the times in the history do.
const clockSkewMax = time.Second

// problems returns what is wrong with the quorum, causes first. It has at most one problem for each voter, apart from
// its clock. It is not empty if diagnose finds anything.
func (s quorumStatus) problems() []*problem {
	list := []*problem{s.twoQuorums(), s.rolledBack()}
	running := false
	for _, n := range s.Nodes {
		list = append(list, n.rejection())
		running = running || n.reachable() || n.rejection() != nil
	}
	if !running {
		return []*problem{s.diagnose().as(problemNodeDown)}
	}
	if known := s.reference(); known != nil {
		list = append(list, s.voterProblems(known)...)
	}
	if list = byCause(list); len(list) == 0 && s.diagnose() != (diagnosis{}) {
		list = append(list, s.diagnose().as(problemNotReady))
	}
	return byCause(append(list, s.clockSkew()))
}

// voterProblems checks each voter in known.Voters, and that no further address leads to another cluster.
func (s quorumStatus) voterProblems(known *nodeStatus) []*problem {
	var list []*problem
	for _, v := range known.Voters {
		if n := s.nodeOf(v); n.rejection() == nil {
			list = append(list, s.voterProblem(known, v, n))
		}
	}
	for _, n := range s.Nodes {
		if n.inOtherCluster(known) && !slices.ContainsFunc(known.Voters, func(v quorumVoter) bool { return s.nodeOf(v).Address == n.Address }) {
			list = append(list, n.notAVoter(known).as(problemWrongCluster))
		}
	}
	if known.Active || len(s.survey(known).serving) > len(known.Voters)/2 {
		return list
	}
	// Drop the advice for single voters, because it needs a majority. The diagnosis names the missing voters.
	list = slices.DeleteFunc(byCause(list), func(p *problem) bool { return p.Kind == problemLostDisk || p.Kind == problemNodeDown })
	return append(list, s.diagnose().as(problemNoMajority))
}

// twoQuorums finds the result of a recovery that ran while the old majority was still working.
func (s quorumStatus) twoQuorums() *problem {
	const fix = `stop all changes, then choose one quorum: see "Two quorums" in docs/operate/recovery.md`
	for _, n := range s.Nodes {
		if second := n.result.status.GetSecondQuorum(); second != "" {
			return newProblem(problemTwoQuorums, fix, "node %d reports two quorums: %s", n.ID, second)
		}
	}
	for _, a := range s.Nodes {
		for _, b := range s.Nodes {
			if a.Active && b.Active && a.Cluster == b.Cluster && a.Lineage < b.Lineage {
				return newProblem(problemTwoQuorums, fix, "cluster %s has two quorums: node %d at %s controls lineage %s, and node %d at %s controls lineage %s",
					a.Cluster, a.ID, a.Address, a.Lineage, b.ID, b.Address, b.Lineage)
			}
		}
	}
	return nil
}

func (s quorumStatus) rolledBack() *problem {
	for _, n := range s.Nodes {
		if evidence := n.result.status.GetRolledBack(); evidence != "" {
			return newProblem(problemRolledBack, "keep the brokers running, and run `skiff quorum recover --voters "+n.voterList()+" --dry-run`; "+
				"but if no disk was restored, the report is false: stop that broker, or add its certificate to tls.denied.peers",
				"the quorum has lost committed changes: %s", evidence)
		}
	}
	return nil
}

// voterList formats the node's voters as ID@HOST:PORT,...
func (n nodeStatus) voterList() string {
	list := make([]string, len(n.Voters))
	for i, v := range n.Voters {
		list[i] = fmt.Sprintf("%d@%s", v.ID, v.Address)
	}
	return strings.Join(list, ",")
}

// clockSkew compares the nodes' clocks. A node read its clock at an unknown moment between the request and the
// response, so its offset from this machine is a range. Only a gap between two ranges counts, and a slow response can
// never cause one.
func (s quorumStatus) clockSkew() *problem {
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n nodeStatus) bool { return n.result.status.GetTimeMs() == 0 })
	if len(nodes) == 0 {
		return nil
	}
	least := func(n nodeStatus) time.Duration {
		return time.UnixMilli(n.result.status.GetTimeMs()).Sub(n.result.received)
	}
	most := func(n nodeStatus) time.Duration {
		return time.UnixMilli(n.result.status.GetTimeMs()).Sub(n.result.sent)
	}
	fast := slices.MaxFunc(nodes, func(a, b nodeStatus) int { return cmp.Compare(least(a), least(b)) })
	slow := slices.MinFunc(nodes, func(a, b nodeStatus) int { return cmp.Compare(most(a), most(b)) })
	gap := least(fast) - most(slow)
	if gap <= clockSkewMax {
		return nil
	}
	suspect := fast
	if most(slow).Abs() > least(fast).Abs() {
		suspect = slow
	}
	return newProblem(problemClock, fmt.Sprintf("synchronise the clocks, for example with NTP; node %d differs most from this machine", suspect.ID),
		"the clock of node %d is %s ahead of the clock of node %d", fast.ID, gap.Round(100*time.Millisecond), slow.ID)
}

// summary says whether the quorum works, and how many more failures it tolerates.
func (s quorumStatus) summary() string {
	if !slices.ContainsFunc(s.Nodes, nodeStatus.reachable) {
		return "the state of the quorum is unknown, because no node returned its status"
	}
	known := s.reference()
	if known == nil || !known.Active {
		return "no active controller was found; without one the metadata cannot change, and brokers keep their current roles"
	}
	spare := len(s.survey(known).serving) - (len(known.Voters)/2 + 1)
	if membership := known.result.status.GetMembership(); membership != nil {
		spare = int(membership.GetMargin())
	}
	return fmt.Sprintf("node %d is the active controller; %d more of the %d voters may fail", known.ID, max(spare, 0), len(known.Voters))
}

// level returns the highest level of skiff.version among the nodes in known.Lineage.
func (s quorumStatus) level(known *nodeStatus) int32 {
	level := fsm.Level1
	for _, n := range s.Nodes {
		if n.Lineage == known.Lineage {
			level = max(level, n.result.status.GetLevel())
		}
	}
	return level
}

func (s quorumStatus) notes() []string {
	notes := []string{}
	if s.unconfirmed() {
		notes = append(notes, "topics and configs cannot change until you run `skiff quorum confirm`")
	}
	if known := s.reference(); known != nil && s.level(known) < fsm.NewestLevel {
		notes = append(notes, fmt.Sprintf("the cluster is at %[1]s %[2]d; when every node is upgraded, run `skiff feature upgrade %[1]s=%[3]d --dry-run`",
			fsm.FeatureVersion, s.level(known), fsm.NewestLevel))
	}
	for _, n := range s.Nodes {
		if ms := n.result.status.GetCertificateExpiresMs(); ms != 0 {
			notes = append(notes, expiryNote(n.name(), time.UnixMilli(ms), n.result.received)...)
		}
		if failure := n.result.status.GetTls().GetReloadError(); failure != "" {
			notes = append(notes, fmt.Sprintf("%s cannot load its new certificate files, and would not start again: %s", n.name(), failure))
		}
	}
	return notes
}

// expiryNote returns one note if a certificate expires soon.
func expiryNote(holder string, expires, now time.Time) []string {
	if expires.Sub(now) >= tlsfiles.ExpiryWarning {
		return nil
	}
	return []string{fmt.Sprintf("the certificate of %s is valid only until %s; run `skiff pki renew`", holder, expires.UTC().Format(time.RFC3339))}
}
