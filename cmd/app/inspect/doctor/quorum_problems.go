package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// clockSkewMax is how far the clocks of two nodes may differ. The quorum's own timeouts do not depend on them,
// but certificates, tokens and the times in the history do.
const clockSkewMax = time.Second

// recoveryPage is the runbook for lost quorum disks.
const recoveryPage = `"Lose the majority" in docs/operate/recovery.md`

// resumeFix is the next step for a node that has a plan which is not committed.
const resumeFix = "repeat the same `skiff quorum init`, `skiff quorum recover` or `skiff snapshot restore`: it resumes where it stopped"

// mountFix precedes the advice to recover. A recovery cannot be undone, and drops what only the missing disks have.
const mountFix = "if the volumes are only unmounted, mount them and restart the nodes"

// waitFix is the next step for a state that usually ends by itself.
const waitFix = "repeat the command in a few seconds; `skiff quorum status` shows what each node is waiting for"

// diagnose sets Problems and Healthy from the responses of the nodes.
func (s *Quorum) diagnose() {
	list := []*Finding{s.twoQuorums().LatentIf(true), s.rolledBack().LatentIf(true), s.clockSkew().LatentIf(true)}
	if known := s.Reference(); known != nil {
		list = slices.Concat(list, s.voterProblems(known), s.changeProblems(), s.strangers(known))
	} else {
		list = append(list, s.withoutMetadata()...)
	}
	s.Problems = byCause(list)
	for _, p := range s.Problems {
		if s.ActiveID < 0 {
			p.Level, p.Everything = finding.LevelFailure, true
		}
	}
	s.Healthy = !slices.ContainsFunc(s.Problems, func(p *Finding) bool { return !p.Latent })
}

// withoutMetadata returns the problems of a quorum in which no initialised node has returned its status.
func (s Quorum) withoutMetadata() (list []*Finding) {
	var addresses, reasons []string
	for _, n := range s.Nodes {
		if p := rejectionOf(n); p != nil {
			list = append(list, p)
		}
		addresses = append(addresses, n.Address)
		if !slices.Contains(reasons, n.Trouble) {
			reasons = append(reasons, n.Trouble)
		}
	}
	switch {
	case len(list) > 0:
		return list
	case slices.ContainsFunc(s.Nodes, inspect.Node.Reachable):
		return []*Finding{s.beforeInit()}
	}
	return []*Finding{finding.New(finding.NodeDown,
		s.local.Cluster.Or(next("start the nodes, or correct the addresses; if they use TLS, check --command-config")),
		"no quorum node answers at %s: %s", strings.Join(addresses, ", "), strings.Join(reasons, "; "))}
}

// beforeInit diagnoses a quorum in which all responding nodes are empty.
func (s Quorum) beforeInit() *Finding {
	var silent, voters []string
	var wiped []int32
	for _, n := range s.Nodes {
		switch {
		case n.State == inspect.NodePrepared:
			return finding.New(finding.NotReady, advice.Step{Fix: resumeFix}, "an init, a recovery or a restore was interrupted")
		case n.Silent():
			silent = append(silent, n.Address)
		case n.Response.Status.GetWiped():
			wiped = append(wiped, n.ID)
		default:
			voters = append(voters, fmt.Sprintf("%d@%s", n.ID, n.Address))
		}
	}
	switch {
	case len(silent) > 0:
		return finding.New(finding.NotReady, next("start the node at %s first; if all disks of the quorum are lost, follow %s", strings.Join(silent, " and at "), recoveryPage),
			"the reachable nodes are not initialised; %s may have the metadata", strings.Join(silent, ", "))
	case len(wiped) > 0:
		return finding.New(finding.NotReady,
			next("run `skiff doctor` with the addresses of all quorum nodes; if all disks are lost, follow %s", recoveryPage),
			"members of an existing quorum have connected to these nodes, which have lost their disks: %s", inspect.IDs(wiped))
	}
	return finding.New(finding.NotReady,
		next("for a new cluster: `skiff quorum init --voters %s`; if these nodes had a cluster before, their disks are lost: follow %s", strings.Join(voters, ","), recoveryPage),
		"the quorum is not initialised")
}

// voterProblems returns at most one problem for each voter in known.Voters. If too few of them can vote, one problem
// replaces those of the missing voters, because the advice for a single voter needs a majority.
func (s Quorum) voterProblems(known *inspect.Node) []*Finding {
	var list, missing []*Finding
	var lost []int32
	majority := known.Active || s.margin(known) >= 0
	for _, v := range known.Voters {
		n := s.nodeOf(v)
		p := s.voterProblem(known, v, majority)
		switch {
		case p == nil:
		case majority || p.Kind.Rank() < finding.NoMajority.Rank() || votesAs(n, v, known) && p.Kind != finding.LostDisk:
			list = append(list, p)
		case !votesAs(n, v, known):
			missing = append(missing, p)
			if p.DiskGone {
				lost = append(lost, v.ID)
			}
		}
	}
	switch {
	case !majority:
		list = append(list, s.noMajority(known, missing, lost))
	case !known.Active:
		list = append(list, finding.New(finding.NotReady, next(waitFix), "no controller is active"))
	}
	return list
}

// margin returns how many more voters run with their own disks than a majority needs.
func (s Quorum) margin(known *inspect.Node) int {
	margin := -(len(known.Voters)/2 + 1)
	for _, v := range known.Voters {
		if votesAs(s.nodeOf(v), v, known) {
			margin++
		}
	}
	return margin
}

// noMajority advises a recovery only if too many voters are known to have lost their disks.
func (s Quorum) noMajority(known *inspect.Node, missing []*Finding, lost []int32) *Finding {
	voters, need := len(known.Voters), len(known.Voters)/2+1
	if voters-len(lost) < need {
		return finding.New(finding.NoMajority,
			next("%s; otherwise recover the metadata with `skiff quorum recover`: follow %s, and keep the disks that are left",
				mountFix, recoveryPage),
			"%d of %d voters have lost their disks (%s): a majority of %d is needed, so the quorum cannot recover by itself",
			len(lost), voters, inspect.IDs(lost), need)
	}
	cause, fix := joined(missing)
	return finding.New(finding.NoMajority, next("%s; if a majority of the disks is lost, follow %s",
		fix.Or(next("repair the missing voters")), recoveryPage),
		"%d of %d voters can vote and %d are needed, so no change is possible%s",
		need+s.margin(known), voters, need, strings.TrimSuffix(": "+cause, ": "))
}

// strangers returns the problems of the addresses that belong to no voter.
func (s Quorum) strangers(known *inspect.Node) (list []*Finding) {
	for _, n := range s.Nodes {
		hasVoterID := slices.ContainsFunc(known.Voters, func(v inspect.Voter) bool { return v.ID == n.ID })
		removedFromLocal := n.Silent() && s.local.Nodes != nil // `skiff up` keeps the address, so there is nothing to correct
		switch {
		case slices.ContainsFunc(known.Voters, func(v inspect.Voter) bool { return s.nodeOf(v).Address == n.Address }):
		case n.Lineage != "" && n.Cluster != known.Cluster:
			list = append(list, otherCluster(n, known, "correct the address in --controllers or SKIFF_CONTROLLERS"))
		case isJoining(n) || removedFromLocal || hasVoterID:
			list = append(list, rejectionOf(n).LatentIf(true))
		case n.Silent():
			list = append(list, cmp.Or(rejectionOf(n), finding.New(finding.NotReady,
				next("if a node has moved or was removed, correct the address in --controllers or SKIFF_CONTROLLERS"),
				"nothing answers at %s, and no voter has registered that address", n.Address)))
		default:
			list = append(list, finding.New(finding.NotReady,
				next("stop node %d, or start it empty and run `skiff quorum add %d@%s`", n.ID, n.ID, n.Address),
				"node %d at %s is not a voter", n.ID, n.Address))
		}
	}
	return list
}

// twoQuorums finds the result of a recovery that ran while the old majority was still working.
func (s Quorum) twoQuorums() *Finding {
	fix := next(`stop all changes, then choose one quorum: see "Two quorums" in docs/operate/recovery.md`)
	for _, n := range s.Nodes {
		if second := n.Response.Status.GetSecondQuorum(); second != "" {
			return finding.New(finding.TwoQuorums, fix, "node %d reports two quorums: %s", n.ID, second)
		}
	}
	for _, a := range s.Nodes {
		for _, b := range s.Nodes {
			if a.Active && b.Active && a.Cluster == b.Cluster && a.Lineage < b.Lineage {
				return finding.New(finding.TwoQuorums, fix,
					"cluster %s has two quorums: node %d at %s controls lineage %s, and node %d at %s controls lineage %s",
					a.Cluster, a.ID, a.Address, a.Lineage, b.ID, b.Address, b.Lineage)
			}
		}
	}
	return nil
}

func (s Quorum) rolledBack() *Finding {
	for _, n := range s.Nodes {
		if evidence := n.Response.Status.GetRolledBack(); evidence != "" {
			return finding.New(finding.RolledBack, next("keep the brokers running, and run `skiff quorum recover --voters %s --dry-run`; "+
				"but if no disk was restored, the report is false: stop that broker, or add its certificate to tls.denied.peers", voterList(n)),
				"the quorum has lost committed changes: %s", evidence)
		}
	}
	return nil
}

// voterList formats the node's voters as ID@HOST:PORT,...
func voterList(n inspect.Node) string {
	list := make([]string, len(n.Voters))
	for i, v := range n.Voters {
		list[i] = fmt.Sprintf("%d@%s", v.ID, v.Address)
	}
	return strings.Join(list, ",")
}

// clockSkew compares the nodes' clocks. A node read its clock at an unknown moment between the request and the
// response, so its offset from this machine is a range. Only a gap between two ranges counts, and a slow response can
// never cause one.
func (s Quorum) clockSkew() *Finding {
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n inspect.Node) bool { return n.Response.Status.GetTimeMs() == 0 })
	if len(nodes) == 0 {
		return nil
	}
	least := func(n inspect.Node) time.Duration {
		return time.UnixMilli(n.Response.Status.GetTimeMs()).Sub(n.Response.Received)
	}
	most := func(n inspect.Node) time.Duration {
		return time.UnixMilli(n.Response.Status.GetTimeMs()).Sub(n.Response.Sent)
	}
	fast := slices.MaxFunc(nodes, func(a, b inspect.Node) int { return cmp.Compare(least(a), least(b)) })
	slow := slices.MinFunc(nodes, func(a, b inspect.Node) int { return cmp.Compare(most(a), most(b)) })
	gap := least(fast) - most(slow)
	if gap <= clockSkewMax {
		return nil
	}
	suspect := fast
	if most(slow).Abs() > least(fast).Abs() {
		suspect = slow
	}
	return finding.New(finding.Clock,
		next("synchronise the clocks, for example with NTP; node %d differs most from this machine", suspect.ID),
		"the clock of node %d is %s ahead of the clock of node %d", fast.ID, gap.Round(100*time.Millisecond), slow.ID)
}

// summary says whether the quorum works, and how many more failures it tolerates.
func (s Quorum) summary() string {
	if !slices.ContainsFunc(s.Nodes, inspect.Node.Reachable) {
		return "the state of the quorum is unknown, because no node returned its status"
	}
	known := s.Reference()
	if known == nil || !known.Active {
		return "no active controller was found; without one the metadata cannot change, and brokers keep their current roles"
	}
	spare := s.margin(known)
	if membership := known.Response.Status.GetMembership(); membership != nil {
		spare = int(membership.GetMargin())
	}
	return fmt.Sprintf("node %d is the active controller; %d more of the %d voters may fail",
		known.ID, max(spare, 0), len(known.Voters))
}

// level returns the highest level of skiff.version among the nodes in known.Lineage.
func (s Quorum) level(known *inspect.Node) int32 {
	var level int32
	for _, n := range s.Nodes {
		if n.Lineage == known.Lineage {
			level = max(level, n.Response.Status.GetLevel())
		}
	}
	return level
}

func (s Quorum) notes() (notes []*Finding) {
	if s.Unconfirmed() {
		notes = append(notes, finding.Note(finding.Maintenance, next("check `skiff quorum awaiting` first"),
			"only configs can be changed until you run `skiff quorum confirm`"))
	}
	if known := s.Reference(); known != nil && max(fsm.FirstLevel, s.level(known)) < fsm.NewestLevel {
		notes = append(notes, finding.Note(finding.Version,
			next("when every node is upgraded, run `skiff feature upgrade %s=%d --dry-run`",
				fsm.FeatureVersion, fsm.NewestLevel),
			"the cluster is at %s %d", fsm.FeatureVersion, s.level(known)))
	}
	for _, n := range s.Nodes {
		if ms := n.Response.Status.GetCertificateExpiresMs(); ms != 0 {
			notes = append(notes, expiryNote(n.Name(), time.UnixMilli(ms), n.Response.Received))
		}
		if failure := n.Response.Status.GetTls().GetReloadError(); failure != "" {
			notes = append(notes, reloadNote(n.Name(), failure))
		}
	}
	return notes
}

func reloadNote(holder, failure string) *Finding {
	return finding.Note(finding.Certificate, advice.Step{},
		"%s cannot load its new certificate files, and would not start again: %s", holder, failure)
}

// expiryNote returns nil unless a certificate expires soon.
func expiryNote(holder string, expires, now time.Time) *Finding {
	if expires.Sub(now) >= tlsfiles.ExpiryWarning {
		return nil
	}
	return finding.Note(finding.Certificate, next("run `skiff pki renew`"),
		"the certificate of %s is valid only until %s", holder, expires.UTC().Format(time.RFC3339))
}
