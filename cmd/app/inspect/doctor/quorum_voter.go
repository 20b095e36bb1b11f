package doctor

import (
	"cmp"
	"fmt"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/transport"
)

// rejectionOf explains why a running process did not return its status. It is nil for all other nodes.
func rejectionOf(n inspect.Node) *Finding {
	if refusal := client.NodeRefusal(n.Response.Err); refusal != nil {
		return finding.New(finding.Refused, advice.Step{Fix: refusal.GetFix()}, "%s refuses to run: %s",
			n.Name(), refusal.GetCause())
	}
	failure := client.DialFailureOf(n.Response.Err)
	switch {
	case n.Reachable():
		return nil
	case client.IsDenial(n.Response.Err) || failure == quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED:
		return finding.New(finding.Certificate, advice.Step{Fix: advice.ForCredentials(n.Response.Err)},
			"%s rejects this command: %s", n.Name(), n.Trouble)
	case failure == quorumv1.DialFailure_DIAL_FAILURE_TLS_UNSUPPORTED:
		return finding.New(finding.Certificate,
			next("restart %s with its certificate and controller.tls=required; if the quorum has no TLS, add controller.tls=off to the file of --command-config", n.Name()),
			"%s does not accept TLS: %s", n.Name(), n.Trouble)
	}
	return certificateProblem("this command", n.Name(), failure, n.Trouble)
}

// wrongID returns a problem if a node with another id responds at the address of the missing voter n.
func (s Quorum) wrongID(n inspect.Node) *Finding {
	for _, other := range s.Nodes {
		if other.Reachable() && other.Address == n.Address && other.ID != n.ID {
			return finding.New(finding.Address,
				next("correct node.id of that process, or start %s at another address", n.Name()),
				"%s is the address of %s, but %s runs there", n.Address, n.Name(), other.Name())
		}
	}
	return nil
}

// certificateProblem explains a failed connection from one process to another. It returns nil unless one of them has
// rejected the other's certificate.
func certificateProblem(from, to string, failure quorumv1.DialFailure, detail string) *Finding {
	holder, verifier := to, from
	if client.RefusesCertificate(failure) {
		holder, verifier = from, to
	}
	fix := next("check the certificate of %s with `skiff pki show`", holder)
	switch failure {
	case quorumv1.DialFailure_DIAL_FAILURE_UNSPECIFIED, quorumv1.DialFailure_DIAL_FAILURE_REFUSED,
		quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED, quorumv1.DialFailure_DIAL_FAILURE_TLS_UNSUPPORTED:
		return nil
	case quorumv1.DialFailure_DIAL_FAILURE_SERVER_CERTIFICATE, quorumv1.DialFailure_DIAL_FAILURE_CLIENT_CERTIFICATE:
		fix.Fix += "; if it is valid, an administrator can look for it in `skiff pki denied`"
	case quorumv1.DialFailure_DIAL_FAILURE_SERVER_EXPIRED, quorumv1.DialFailure_DIAL_FAILURE_CLIENT_EXPIRED:
		fix = next("check the clocks; then run `skiff pki renew` and install the new files for %s", holder)
	case quorumv1.DialFailure_DIAL_FAILURE_SERVER_HOST_NAME:
		fix = next("connect by a host name that the certificate has, or issue a new one; `skiff pki show` lists the names")
	case quorumv1.DialFailure_DIAL_FAILURE_SERVER_UNKNOWN_CA, quorumv1.DialFailure_DIAL_FAILURE_CLIENT_UNKNOWN_CA:
		fix = next("give %s a certificate of the cluster's CA, or add its CA to the truststore of %s; `skiff pki show` lists the certificates", holder, verifier)
	}
	return finding.New(finding.Certificate, fix, "%s rejects the certificate of %s: %s", verifier, holder, detail)
}

// votesAs reports whether the node runs with the directory of the voter v.
func votesAs(n inspect.Node, v inspect.Voter, known *inspect.Node) bool {
	return n.Cluster == known.Cluster && n.Lineage == known.Lineage && n.Directory == v.Directory
}

// voterProblem returns the most basic problem of a voter, or nil. majority reports whether enough voters can vote.
func (s Quorum) voterProblem(known *inspect.Node, v inspect.Voter, majority bool) *Finding {
	n := s.nodeOf(v)
	switch {
	case rejectionOf(n) != nil || s.isLeaving(v): // changeProblems reports the progress of the change
		return rejectionOf(n)
	case n.Silent():
		return s.silentVoter(known, v, majority)
	case n.Lineage == "" && n.Directory == v.Directory:
		return finding.New(finding.NotReady, advice.Step{Fix: resumeFix},
			"%s has not completed the init, recovery or restore", n.Name())
	case n.Lineage == "" && !isJoining(n):
		return s.emptyVoter(known, v)
	case isJoining(n): // only an active controller reports that v is leaving
		p := finding.New(finding.NotReady, next("the replacement continues when a controller is active"),
			"the replacement of %s does not vote yet", n.Name())
		p.DiskGone = n.Address == v.Address || n.Lineage == ""
		return p
	case n.Cluster != known.Cluster:
		return otherCluster(n, known, fmt.Sprintf("mount the volume of cluster %s on %[2]s, or correct the address; if that volume is lost, start %[2]s with an empty directory", known.Cluster, n.Name()))
	case n.Lineage != known.Lineage:
		return finding.New(finding.WrongCluster, next("start %s with the directory that the restore was written to",
			n.Name()), "%s has metadata from before a restore", n.Name())
	case n.Directory != v.Directory:
		return finding.New(finding.WrongCluster, next("start %s with its own directory", n.Name()),
			"%s is running with the wrong data directory", n.Name())
	}
	p := cmp.Or(ownProblem(n, s.level(known)), s.connectionProblem(n))
	if p == nil && !n.Ready && known.Active {
		return finding.New(finding.NotReady, next(waitFix), "%s is not ready yet", n.Name())
	}
	return p.LatentIf(n.Ready && !n.Frozen && !n.DiskLow)
}

// silentVoter explains why a voter has not returned its status.
func (s Quorum) silentVoter(known *inspect.Node, v inspect.Voter, majority bool) *Finding {
	n := s.nodeOf(v)
	address, localFix := cmp.Or(n.Address, "address unknown"), s.local.Nodes[v.ID]
	fix := localFix.Or(next("start %s (%s) or restart it, and read its log if it exits", n.Name(), address))
	switch {
	case localFix.Fix == "" && n.State == inspect.NodeUnreachable && memberOf(*known, v).GetHealthy():
		return finding.New(finding.Address,
			next("check the network from this machine, and advertised.listeners of that node"),
			"%s follows the active controller, but does not answer this command at %s", n.Name(), n.Address)
	case s.local.Exits[v.ID] != "":
		return finding.New(finding.NodeDown, fix, "%s has exited: %s", n.Name(), s.local.Exits[v.ID])
	case localFix.Fix != "" || !majority:
		return cmp.Or(s.wrongID(n), finding.New(finding.NodeDown, fix, "%s does not answer", n.Name()))
	}
	fix.Fix += fmt.Sprintf("; if it has moved, run `skiff quorum set-address %d@HOST:PORT`; if its disk is lost, start it empty and %s", v.ID, replaceAdvice(v, n).Fix)
	return cmp.Or(s.wrongID(n), finding.New(finding.NodeDown, fix, "%s does not answer (%s): %s",
		n.Name(), address, cmp.Or(n.Trouble, "no node with this id was found")))
}

// emptyVoter diagnoses a node that has a voter's id and an empty directory.
func (s Quorum) emptyVoter(known *inspect.Node, v inspect.Voter) *Finding {
	n := s.nodeOf(v)
	if waiting := n.Response.Status.GetJoining(); waiting != "" && known.Active { // after a rejoin, or with auto-join
		return finding.New(finding.NotReady,
			next("%s joins by itself, usually within 30 s; if it does not, correct what it is waiting for", n.Name()),
			"%s is waiting to join with an empty directory: %s", n.Name(), waiting)
	}
	p := finding.New(finding.LostDisk, next("if the volume of %s is only unmounted, mount it and restart the node; otherwise %s", n.Name(), replaceAdvice(v, n)),
		"%s has lost its disk: its data directory is empty", n.Name())
	p.DiskGone = true
	if !known.Active {
		p.Fix += " once a controller is active"
	}
	return p
}

func otherCluster(n inspect.Node, known *inspect.Node, step string) *Finding {
	return finding.New(finding.WrongCluster, advice.Step{Fix: step},
		"node %d at %s belongs to cluster %s, the others to cluster %s", n.ID, n.Address, n.Cluster, known.Cluster)
}

// memberOf returns the active controller's view of a voter. It is nil if n is not the active controller.
func memberOf(n inspect.Node, v inspect.Voter) *quorumv1.Member {
	for _, m := range n.Response.Status.GetMembership().GetMembers() {
		if inspect.DirectoryText(m.GetDirectoryId()) == v.Directory {
			return m
		}
	}
	return nil
}

// replaceAdvice returns the command that replaces the voter v by the node n.
func replaceAdvice(v inspect.Voter, n inspect.Node) advice.Step {
	if n.Address != v.Address {
		return next("run `skiff quorum replace %d@%s`", v.ID, n.Address)
	}
	return next("run `skiff quorum replace %d`", v.ID)
}

// ownProblem returns what a node reports about its build and its disk, or nil.
func ownProblem(n inspect.Node, level int32) *Finding {
	st := n.Response.Status
	switch newest := st.GetNewestLevel(); {
	case newest < level:
		return finding.New(finding.Version, next("restart it with the build of the other nodes; its data is intact"),
			"%s runs an older build (%s) that supports %s up to %d, but the cluster is at level %d",
			n.Name(), cmp.Or(st.GetBuild(), "version unknown"), fsm.FeatureVersion, newest, level)
	case st.GetDiskStalled() != "":
		return finding.New(finding.Disk,
			next("check the device; if it has failed, start the node on an empty disk and run `skiff quorum replace %d`", n.ID),
			"%s is waiting for its %s", n.Name(), st.GetDiskStalled())
	case n.DiskLow:
		return finding.New(finding.Disk, next("free space on that disk or enlarge it; do not delete files in the data directory"), "the disk of %s is nearly full", n.Name())
	case n.Frozen:
		return finding.New(finding.NotReady,
			next("start the newest version on %s; `skiff log dump DIRECTORY` shows the entry", n.Name()),
			"%s cannot apply the metadata: %s",
			n.Name(), n.Trouble)
	}
	return nil
}

// connectionProblem explains why the other nodes do not use a voter that is running, or returns nil.
func (s Quorum) connectionProblem(n inspect.Node) *Finding {
	for _, other := range s.Nodes {
		// Only a leader or a node that looks for one keeps dialing. The errors of a follower can be very old.
		if n.Ready || other.LeaderID >= 0 && other.LeaderID != other.ID {
			continue
		}
		for _, p := range other.Response.Status.GetPeerProblems() {
			if inspect.DirectoryText(p.GetPeer().GetDirectoryId()) != n.Directory {
				continue
			}
			if found := dialProblem(n, other, p); found != nil {
				return found
			}
		}
	}
	if reason := n.Response.Status.GetNotRegistered(); reason != "" && s.ActiveID >= 0 {
		return finding.New(finding.Address, next("check advertised.listeners of that node"),
			"%s cannot register its address: %s", n.Name(), reason)
	}
	return nil
}

// dialProblem classifies a failed connection from another node to n. It returns nil if the cause is not n.
func dialProblem(n inspect.Node, from inspect.Node, p *quorumv1.PeerProblem) *Finding {
	switch p.GetHandshakeResult() {
	case uint32(transport.LostEntries):
		if n.LastLogIndex >= from.LastLogIndex { // both sides get this result
			return nil
		}
		return finding.New(finding.LostDisk,
			next("stop it, run `skiff quorum rejoin --data-dir DIR` on its machine, and start it"),
			"the disk of %s has lost entries that it had acknowledged; it may have been restored from a backup", n.Name())
	case uint32(transport.Unauthorized):
		return finding.New(finding.Certificate, next("give %s a certificate with its node id: see docs/operate/security.md",
			from.Name()), "%s cannot connect to %s: %s", from.Name(), n.Name(), p.GetError())
	case uint32(transport.NotServing), uint32(transport.NotMember):
		return nil
	}
	fix := next("check the firewall and DNS on %s", from.Name())
	if p.GetPeer().GetAddress() != n.Address {
		fix = next("run `skiff quorum set-address %d@%s`", n.ID, n.Address)
	}
	return cmp.Or(certificateProblem(from.Name(), n.Name(), p.GetFailure(), p.GetError()),
		finding.New(finding.Address, fix, "%s runs at %s, but %s cannot reach it: %s",
			n.Name(), n.Address, from.Name(), p.GetError()))
}
