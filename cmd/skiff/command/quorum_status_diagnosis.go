package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// quorumVoter is an entry of the quorum's voter list.
type quorumVoter struct {
	ID        int32
	Directory string
	Address   string
}

// diagnosis holds the cause of a problem and the next step. It is the zero value for a healthy quorum.
type diagnosis struct{ cause, fix string }

// recoveryPage is the runbook for lost quorum disks.
const recoveryPage = `"Lose the majority" in docs/operate/recovery.md`

// resumeFix is the next step for a node that has a plan which is not committed.
const resumeFix = "repeat the same `skiff quorum init`, `skiff quorum recover` or `skiff snapshot restore`: it resumes where it stopped"

// mountFix precedes the advice to recover. A recovery cannot be undone, and drops what only the missing disks have.
const mountFix = "if the volumes are only unmounted, mount them and restart the nodes"

// waitFix begins the next step for a state that usually ends by itself.
const waitFix = "repeat the command in a few seconds"

// diagnose combines the status of all nodes into one diagnosis. It does not repeat the per-node errors of the table.
func (s quorumStatus) diagnose() diagnosis {
	if !slices.ContainsFunc(s.Nodes, nodeStatus.reachable) {
		return s.noStatus()
	}
	known := s.reference()
	if known == nil {
		return s.beforeInit()
	}
	return s.survey(known).diagnose()
}

// noStatus diagnoses a quorum in which no node has returned its status.
func (s quorumStatus) noStatus() diagnosis {
	var reasons []string
	for _, n := range s.Nodes {
		if p := n.rejection(); p != nil {
			return diagnosis{p.Cause, p.Fix}
		}
		if !slices.Contains(reasons, n.Trouble) {
			reasons = append(reasons, n.Trouble)
		}
	}
	return diagnosis{fmt.Sprintf("no quorum node answers at %s: %s", addressesOf(s.Nodes), strings.Join(reasons, "; ")),
		cmp.Or(s.local.cluster, "start the nodes, or correct the addresses; if they use TLS, check --command-config")}
}

func (n nodeStatus) reachable() bool { return !n.silent() }

func addressesOf(nodes []nodeStatus) string {
	list := make([]string, len(nodes))
	for i, n := range nodes {
		list[i] = n.Address
	}
	return strings.Join(list, ", ")
}

// reference returns the node to take the voter list from, or nil if no initialised node responded. It prefers the
// active controller, then the cluster with the most nodes, then the newest metadata.
func (s quorumStatus) reference() *nodeStatus {
	var best *nodeStatus
	clusterSize := func(n *nodeStatus) (count int) {
		for _, other := range s.Nodes {
			if other.Lineage != "" && other.Cluster == n.Cluster {
				count++
			}
		}
		return count
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Lineage == "" {
			continue
		}
		if best == nil || cmp.Or(compareBool(n.Active, best.Active), clusterSize(n)-clusterSize(best),
			cmp.Compare(n.lineage.Number, best.lineage.Number), cmp.Compare(n.MetadataOffset, best.MetadataOffset)) > 0 {
			best = n
		}
	}
	return best
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// beforeInit diagnoses a quorum in which all responding nodes are empty.
func (s quorumStatus) beforeInit() diagnosis {
	var silent, voters []string
	var wiped []int32
	prepared := false
	for _, n := range s.Nodes {
		if n.silent() {
			silent = append(silent, n.Address)
			continue
		}
		voters = append(voters, fmt.Sprintf("%d@%s", n.ID, n.Address))
		prepared = prepared || n.State == preparedState
		if n.result.status.GetWiped() {
			wiped = append(wiped, n.ID)
		}
	}
	switch {
	case prepared:
		return diagnosis{"an init, a recovery or a restore was interrupted", resumeFix}
	case len(silent) > 0:
		return diagnosis{
			fmt.Sprintf("the reachable nodes are not initialised; %s may have the metadata", strings.Join(silent, ", ")),
			fmt.Sprintf("start the node at %s first; if all disks of the quorum are lost, follow %s", strings.Join(silent, " and at "), recoveryPage),
		}
	case len(wiped) > 0:
		return diagnosis{
			"members of an existing quorum have connected to these nodes, which have lost their disks: " + ids(wiped),
			"run `skiff doctor` with the addresses of all quorum nodes; if all disks are lost, follow " + recoveryPage,
		}
	}
	return diagnosis{
		"the quorum is not initialised",
		fmt.Sprintf("for a new cluster: `skiff quorum init --voters %s`; if these nodes had a cluster before, their disks are lost: follow %s", strings.Join(voters, ","), recoveryPage),
	}
}

// survey classifies the voters of a quorum.
type survey struct {
	voters int
	// serving are the voters that responded with the expected directory.
	serving []nodeStatus
	// lost are the voters that responded with an empty directory, or whose address now belongs to their replacement.
	lost []int32
	// remarks are the problems of individual nodes, most urgent first.
	remarks []diagnosis
	active  bool
}

func (s quorumStatus) survey(known *nodeStatus) survey {
	out := survey{voters: len(known.Voters), active: s.ActiveID >= 0}
	seen := map[string]bool{}
	later := s.changeRemarks()
	for _, v := range known.Voters {
		n := s.nodeOf(v)
		seen[n.Address] = true
		switch {
		case s.isLeaving(v) && n.Directory != v.Directory: // changeRemarks reports it
		case n.silent():
			out.remarks = append(out.remarks, s.missingVoter(n))
		case n.Lineage == "" && n.Directory == v.Directory:
			out.remarks = append(out.remarks, diagnosis{fmt.Sprintf("node %d has not completed the init, recovery or restore", v.ID), resumeFix})
		case n.Lineage == "":
			out.lost = append(out.lost, v.ID)
			later = append(later, s.emptyVoter(n))
		case n.isJoining(): // only an active controller reports that v is leaving
			if n.Address == v.Address {
				out.lost = append(out.lost, v.ID)
			}
			later = append(later, diagnosis{fmt.Sprintf("the replacement of node %d does not vote yet", v.ID), "the replacement continues when a controller is active"})
		case n.Cluster != known.Cluster || n.Lineage != known.Lineage || n.Directory != v.Directory:
			out.remarks = append(out.remarks, n.wrongDisk(known))
		default:
			out.serving = append(out.serving, n)
		}
	}
	for _, n := range s.Nodes {
		hasVoterID := slices.ContainsFunc(known.Voters, func(v quorumVoter) bool { return v.ID == n.ID })
		removedFromLocal := n.silent() && s.local.nodes != nil // `skiff up` keeps the address, so there is nothing to correct
		if !seen[n.Address] && !n.isJoining() && !removedFromLocal && (!hasVoterID || n.inOtherCluster(known)) {
			later = append(later, n.notAVoter(known))
		}
	}
	out.remarks = append(out.remarks, later...)
	return out
}

// asksToJoin reports whether an empty node is asking an active controller to admit it, after a rejoin or with auto-join.
func (s quorumStatus) asksToJoin(n nodeStatus) bool {
	return s.ActiveID >= 0 && n.result.status.GetJoining() != ""
}

// emptyVoter diagnoses a node that has a voter's id and an empty directory.
func (s quorumStatus) emptyVoter(n nodeStatus) diagnosis {
	if s.asksToJoin(n) {
		return diagnosis{fmt.Sprintf("node %d is waiting to join with an empty directory: %s", n.ID, n.result.status.GetJoining()),
			fmt.Sprintf("node %d joins by itself, usually within 30 s; if it does not, correct what it is waiting for", n.ID)}
	}
	fix := fmt.Sprintf("mount the volume of node %d and restart it, or run `skiff quorum replace %[1]d@%s`", n.ID, n.Address)
	if s.ActiveID < 0 {
		fix += " once a controller is active"
	}
	return diagnosis{fmt.Sprintf("node %d has lost its disk", n.ID), fix}
}

// missingVoter diagnoses a voter that has not returned its status.
func (s quorumStatus) missingVoter(n nodeStatus) diagnosis {
	if p := cmp.Or(n.rejection(), s.wrongID(n)); p != nil {
		return diagnosis{p.Cause, p.Fix}
	}
	return diagnosis{fmt.Sprintf("node %d does not answer", n.ID),
		cmp.Or(s.local.nodes[n.ID], fmt.Sprintf("start node %d (%s); if it exits again, check its log", n.ID, orUnknownAddress(n.Address)))}
}

// nodeOf returns the status of the node with the voter's id, or a placeholder if there is no such node.
func (s quorumStatus) nodeOf(v quorumVoter) nodeStatus {
	best := nodeStatus{ID: v.ID, Address: v.Address, State: unreachable}
	for _, n := range s.Nodes {
		atItsAddress := best.silent() && n.Address == v.Address
		if n.ID == v.ID && (atItsAddress || n.reachable() && (best.silent() || n.Directory == v.Directory)) {
			best = n
		}
	}
	return best
}

func orUnknownAddress(address string) string {
	if address == "" {
		return "address unknown"
	}
	return address
}

// wrongDisk diagnoses a node that has a voter's id, but not that voter's data directory.
func (n nodeStatus) wrongDisk(known *nodeStatus) diagnosis {
	switch {
	case n.Cluster != known.Cluster:
		return diagnosis{fmt.Sprintf("node %d at %s belongs to cluster %s, the others to cluster %s", n.ID, n.Address, n.Cluster, known.Cluster),
			fmt.Sprintf("mount the volume of cluster %s on node %[2]d, or correct the address; if that volume is lost, start node %[2]d with an empty directory", known.Cluster, n.ID)}
	case n.Lineage != known.Lineage:
		return diagnosis{fmt.Sprintf("node %d has metadata from before a restore", n.ID),
			fmt.Sprintf("start node %d with the directory that the restore was written to", n.ID)}
	}
	return diagnosis{fmt.Sprintf("node %d is running with the wrong data directory", n.ID),
		fmt.Sprintf("start node %d with its own directory", n.ID)}
}

func (n nodeStatus) inOtherCluster(known *nodeStatus) bool {
	return n.Lineage != "" && n.Cluster != known.Cluster
}

// notAVoter diagnoses an address that does not belong to a voter.
func (n nodeStatus) notAVoter(known *nodeStatus) diagnosis {
	switch {
	case n.silent():
		return diagnosis{"nothing answers at " + n.Address + ", and no voter has registered that address",
			"if a node has moved or was removed, correct the address in --controllers or SKIFF_CONTROLLERS"}
	case n.inOtherCluster(known):
		return diagnosis{fmt.Sprintf("node %d at %s belongs to cluster %s, the others to cluster %s", n.ID, n.Address, n.Cluster, known.Cluster),
			"correct the address in --controllers or SKIFF_CONTROLLERS"}
	}
	return diagnosis{fmt.Sprintf("node %d at %s is not a voter", n.ID, n.Address),
		fmt.Sprintf("stop node %d, or start it empty and run `skiff quorum add %d@%s`", n.ID, n.ID, n.Address)}
}

// diagnose returns the most serious problem.
func (v survey) diagnose() diagnosis {
	need := v.voters/2 + 1
	switch {
	case v.voters-len(v.lost) < need:
		return diagnosis{
			fmt.Sprintf("%d of %d voters have lost their disks (%s): a majority of %d is needed, so the quorum cannot recover by itself", len(v.lost), v.voters, ids(v.lost), need),
			fmt.Sprintf("%s; otherwise recover the metadata with `skiff quorum recover`: follow %s, and keep the disks that are left", mountFix, recoveryPage),
		}
	case len(v.serving) < need:
		d := joined(v.remarks)
		d.cause = fmt.Sprintf("%d of %d voters can vote and %d are needed, so no change is possible: %s", len(v.serving), v.voters, need, d.cause)
		d.fix += "; if a majority of the disks is lost, follow " + recoveryPage
		return d
	case !v.active:
		return joined(append([]diagnosis{{"no controller is active", waitFix + "; if there is still no controller, see the TROUBLE column of `skiff quorum status`"}}, v.remarks...))
	}
	d := joined(append(v.remarks, v.degraded()...))
	if len(v.serving) == need && len(v.serving) < v.voters {
		d.cause += "; the quorum still works, but one more failure will stop it"
	}
	return d
}

// degraded diagnoses the voters that have the right directory, but are not healthy.
func (v survey) degraded() []diagnosis {
	var list []diagnosis
	for _, n := range v.serving {
		switch {
		case n.Frozen:
			list = append(list, diagnosis{fmt.Sprintf("node %d cannot apply the metadata", n.ID),
				fmt.Sprintf("start the newest version on node %d; `skiff log dump DIRECTORY` shows the entry", n.ID)})
		case !n.Ready:
			list = append(list, diagnosis{fmt.Sprintf("node %d is not ready yet", n.ID), waitFix + "; the TROUBLE column of `skiff quorum status` shows what the node is waiting for"})
		case n.DiskLow:
			list = append(list, diagnosis{fmt.Sprintf("the disk of node %d is nearly full", n.ID), fmt.Sprintf("free space on the disk of node %d, or delete topics", n.ID)})
		}
	}
	return list
}

// joined merges diagnoses and drops duplicate fixes.
func joined(list []diagnosis) diagnosis {
	var causes, fixes []string
	for _, d := range list {
		causes = append(causes, d.cause)
		if !slices.Contains(fixes, d.fix) {
			fixes = append(fixes, d.fix)
		}
	}
	return diagnosis{strings.Join(causes, "; "), strings.Join(fixes, "; ")}
}

// unconfirmed reports whether a restore awaits confirmation. It prefers the active controller's view, because followers
// may lag. After a restart without a leader, a node has applied only its snapshot, which may precede the confirmation.
func (s quorumStatus) unconfirmed() bool {
	if i := slices.IndexFunc(s.Nodes, func(n nodeStatus) bool { return n.Active }); i >= 0 {
		return s.Nodes[i].Unconfirmed
	}
	return slices.ContainsFunc(s.Nodes, func(n nodeStatus) bool { return n.Unconfirmed && n.CommitIndex >= n.AppliedIndex })
}

// shortTrouble returns the TROUBLE cell of a node. It omits "peer unreachable" if that peer's own row shows the cause.
func (s quorumStatus) shortTrouble(n nodeStatus) string {
	if n.reachable() && n.Lineage == "" && !n.isJoining() {
		if n.State == preparedState { // the survivor of a recovery may have the only copy of the metadata
			return "an init, a recovery or a restore is unfinished; keep this disk"
		}
		if s.asksToJoin(n) {
			return "empty: waiting to join"
		}
		if known := s.reference(); known != nil && slices.ContainsFunc(known.Voters, func(v quorumVoter) bool { return v.ID == n.ID && v.Directory != n.Directory }) {
			return "empty: its disk was lost or replaced"
		}
		return "empty: not initialised"
	}
	parts := strings.Split(n.Trouble, "; peer ")
	short := parts[0]
	for _, part := range parts[1:] {
		id, _, _ := strings.Cut(part, " ")
		if !slices.ContainsFunc(s.Nodes, func(o nodeStatus) bool { return o.idText() == id && (o.silent() || o.Lineage == "") }) {
			short += "; peer " + part
		}
	}
	return short
}

func votersOf(list []*quorumv1.Voter) []quorumVoter {
	voters := make([]quorumVoter, 0, len(list))
	for _, v := range list {
		voters = append(voters, quorumVoter{ID: v.GetNodeId(), Directory: directoryText(v.GetDirectoryId()), Address: v.GetAddress()})
	}
	return voters
}

func directoryText(raw []byte) string {
	id, err := fsm.UUIDFromBytes(raw)
	if err != nil {
		return ""
	}
	return id.String()
}
