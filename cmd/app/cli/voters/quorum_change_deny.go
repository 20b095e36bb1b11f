package voters

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// exitTimeout limits the wait for a removed node to exit. Once it is denied, it cannot find out that it was removed.
const exitTimeout = 15 * time.Second

// oldCertificate is the certificate of a quorum node that a change removes or replaces.
type oldCertificate struct {
	// name is its node name. It is empty if the certificates have none.
	name string
	// shared is true if the certificates of this quorum's nodes also name a broker.
	shared bool
	// command denies it.
	command string
}

// findOldCertificate derives the old node's name from the certificate of the active controller. It returns nil for an
// addition, and for a quorum without TLS.
func (q *quorumChange) findOldCertificate(ctx context.Context) *oldCertificate {
	if store, err := q.session.QuorumTLS(); err != nil || store == nil || q.req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_ADD {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, q.session.Timeout)
	defer cancel()
	nodes := security.ControllerNames(ctx, q.client)
	old := &oldCertificate{
		shared:  slices.ContainsFunc(nodes, func(n principal.Node) bool { return n.Role == principal.Broker }),
		command: access.DenyCommand(security.ClusterOf(nodes), q.req.GetNodeId(), q.req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE),
	}
	if len(nodes) > 0 {
		old.name = principal.Node{Cluster: nodes[0].Cluster, Role: principal.Controller, ID: q.req.GetNodeId()}.String()
	}
	return old
}

// adviseDenial prints the command that denies the old certificate.
func (q *quorumChange) adviseDenial(old *oldCertificate) {
	if old != nil {
		printDenyCommand(q.session.Stderr, q.req.GetNodeId(), old.command)
	}
}

func printDenyCommand(w io.Writer, id int32, command string) {
	fmt.Fprintf(w, "an old certificate of node %d can read all credentials until it is denied; if no process needs it, run `%s`\n", id, human.Printable(command))
}

// AdviseDenials prints the commands that deny the nodes that a restore or a recovery has left behind. It denies nothing,
// because such nodes often return with an empty disk.
func AdviseDenials(ctx context.Context, s *session.Session, w io.Writer, former []int32, voters []bootstrap.Voter) {
	if store, err := s.QuorumTLS(); err != nil || store == nil || len(former) == 0 {
		return
	}
	cluster := ""
	if c, err := s.DialQuorum([]string{voters[0].Address}); err == nil {
		defer c.Close()
		status, _ := c.QuorumStatus(ctx, voters[0].Address) // without it, the command names a file
		cluster = security.ClusterOf(doctor.NodeNames(status))
	}
	for _, id := range former {
		printDenyCommand(w, id, access.DenyCommand(cluster, id, slices.ContainsFunc(voters, func(v bootstrap.Voter) bool { return v.NodeID == id })))
	}
}

// denyOldCertificate denies the certificate of the node that has left, or prints the command if it cannot know that this
// is safe. The change itself is done, so a failure is only a warning.
func (q *quorumChange) denyOldCertificate(ctx context.Context) {
	old := q.findOldCertificate(ctx)
	switch {
	case old == nil || old.name == "" || old.shared || !q.needed():
		q.adviseDenial(old)
		return
	case q.req.GetDryRun():
		fmt.Fprintf(q.session.Stderr, "the change would deny the old certificates of %s; --keep-certificate prevents that\n", human.Printable(old.name))
		return
	}
	q.awaitExit(ctx)
	ctx, cancel := context.WithTimeout(ctx, q.session.Timeout)
	defer cancel()
	denial, summary, err := q.denialOf(ctx, old.name)
	if err == nil {
		_, err = q.client.DenyCertificate(ctx, &controllerv1.DenyCertificateRequest{Context: session.RequestContext("DenyCertificate"), Denial: denial})
	}
	if err != nil {
		fmt.Fprintf(q.session.Stderr, "warning: cannot deny %s: %s\n", human.Printable(old.name), human.Printable(client.Reason(err)))
		q.adviseDenial(old)
		return
	}
	fmt.Fprintln(q.session.Stderr, human.Printable(summary))
}

// denialOf returns the denial of the old node's name, and a line for the operator. A successor keeps its certificate.
func (q *quorumChange) denialOf(ctx context.Context, name string) (denial *metadatav1.DeniedCertificate, summary string, err error) {
	if q.req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE {
		return &metadatav1.DeniedCertificate{Name: name, Reason: "the quorum node was removed"},
			fmt.Sprintf("the certificates of %[1]s are denied; `skiff pki allow %[1]s` undoes that", name), nil
	}
	members := q.resp.GetAfter().GetMembers()
	i := slices.IndexFunc(members, func(m *quorumv1.Member) bool { return slices.Equal(m.GetDirectoryId(), q.resp.GetDirectoryId()) })
	if i < 0 {
		return nil, "", fmt.Errorf("node %d has left the quorum again", q.req.GetNodeId())
	}
	status, err := q.client.QuorumStatus(ctx, members[i].GetAddress())
	if err != nil {
		return nil, "", err
	}
	successor, err := x509.ParseCertificate(status.GetTls().GetCertificate())
	if err != nil {
		return nil, "", fmt.Errorf("read the certificate of the new node: %w", err)
	}
	denial = &metadatav1.DeniedCertificate{Name: name, Reason: "the quorum node was replaced"}
	security.SetSuccessor(denial, successor)
	return denial, fmt.Sprintf("the certificates of %[1]s that are older than the new node's are denied; "+
		"if a retired machine has the new node's key too, issue a new one and run `skiff pki deny %[1]s --except NEW_CERTIFICATE_FILE`", name), nil
}

// awaitExit waits while the old node responds at its address.
func (q *quorumChange) awaitExit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	running := func(m *quorumv1.Member) bool {
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		status, err := q.client.QuorumStatus(ctx, m.GetAddress())
		return err == nil && slices.Equal(status.GetDirectoryId(), m.GetDirectoryId())
	}
	for _, m := range q.resp.GetNow().GetMembers() {
		old := m.GetNodeId() == q.req.GetNodeId() && !slices.Equal(m.GetDirectoryId(), q.resp.GetDirectoryId())
		for old && running(m) {
			if !awaitNextPoll(ctx) {
				return
			}
		}
	}
}
