package voters

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// changeTimeout replaces the default of --timeout, because a new node must copy all metadata.
	changeTimeout = 10 * time.Minute
	// nodeTimeout limits the wait for a single node that may be down.
	nodeTimeout = 3 * time.Second
	// NodePoll is the time between two status requests to a node.
	NodePoll = 100 * time.Millisecond
)

// withChangeTimeout is WithTimeout for the commands that change voters.
func withChangeTimeout(s *session.Session, cmd *cobra.Command) (context.Context, context.CancelFunc) {
	if cmd.Flags().Changed("timeout") {
		return s.WithTimeout(cmd)
	}
	s.Stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), changeTimeout)
}

// quorumChange is one membership request and its response.
type quorumChange struct {
	session *session.Session
	client  *client.Client
	req     *quorumv1.ChangeQuorumRequest
	// resp is set by send. await replaces its forecast by the real result.
	resp *quorumv1.ChangeQuorumResponse
}

// activeMembership returns the members according to the active controller.
func activeMembership(ctx context.Context, s *session.Session, c *client.Client) (*quorumv1.Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	status, err := c.ActiveStatus(ctx)
	if err != nil {
		return nil, exit.Failed("start the missing nodes; `skiff quorum status` shows the next step if their disks are lost",
			"voters can change only while a majority is running: %s", client.Reason(err))
	}
	return status.GetMembership(), nil
}

// send submits the request, and does not wait for the change.
func (q *quorumChange) send(ctx context.Context) (err error) {
	if _, err := activeMembership(ctx, q.session, q.client); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, q.session.Timeout)
	defer cancel()
	q.req.Cause = session.RequestContext("ChangeQuorum").GetCause()
	if q.resp, err = q.client.ChangeQuorum(ctx, q.req); err == nil {
		return nil
	}
	stop := q.exitError(err)
	// As in Kafka, the controller refuses a node that it cannot reach with the code of a timeout.
	if client.CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT && ctx.Err() == nil {
		stop.Code = exit.CodeRefused
	}
	return stop
}

// await waits until the change is done, and prints its progress.
func (q *quorumChange) await(ctx context.Context) (err error) {
	id, progress := q.req.GetNodeId(), output.ProgressOf(q.session.Stderr)
	defer progress.Clear()
	explain := sync.OnceFunc(func() { fmt.Fprintln(q.session.Stderr, "the change is recorded; Ctrl-C ends only the wait") })
	q.resp.After, err = q.client.AwaitQuorumChange(ctx, id, q.resp, func(waiting string) {
		explain()
		progress.Update(output.Task{Name: fmt.Sprint("node ", id), Detail: waiting})
	})
	if err != nil {
		return q.exitError(err)
	}
	for _, m := range q.resp.GetAfter().GetMembers() {
		if bytes.Equal(m.GetDirectoryId(), q.resp.GetDirectoryId()) {
			q.awaitReady(ctx, m.GetAddress())
		}
	}
	return nil
}

// awaitReady gives a new voter a moment to apply its own promotion, so that a health check after this command passes.
func (q *quorumChange) awaitReady(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for {
		if status, err := q.client.QuorumStatus(ctx, address); err != nil || status.GetReady() || !awaitNextPoll(ctx) {
			return
		}
	}
}

// awaitNextPoll returns false if ctx is done first.
func awaitNextPoll(ctx context.Context) bool { return sleep.For(ctx, NodePoll) }

func (q *quorumChange) verb() string {
	return strings.ToLower(strings.TrimPrefix(q.req.GetChange().String(), "QUORUM_CHANGE_"))
}

func (q *quorumChange) exitError(err error) *exit.Error {
	stop := &exit.Error{Code: exit.CodeFailed, Cause: err.Error(), Fix: "`skiff quorum status` shows the voters and any change in progress", Err: err}
	if refused, ok := errors.AsType[*client.Error](err); ok {
		stop.Cause = refused.Message
	}
	switch client.CodeOf(err) {
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION,
		controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_VOTER, controllerv1.ErrorCode_ERROR_CODE_VOTER_NOT_FOUND:
		stop.Code = exit.CodeRefused
	}
	stop.Cause = fmt.Sprintf("%s node %d: %s", q.verb(), q.req.GetNodeId(), stop.Cause)
	return stop
}

// voterChangeResult is what add, replace and remove print.
type voterChangeResult struct {
	NodeID int32 `json:"node_id"`
	// Directory is empty for a removal.
	Directory string           `json:"directory_id"`
	Changed   bool             `json:"changed"`
	Before    inspect.VoterSet `json:"before"`
	After     inspect.VoterSet `json:"after"`
	// Steps is set for a dry run.
	Steps []string `json:"steps,omitempty"`
}

func (q *quorumChange) print(w io.Writer) error {
	value := voterChangeResult{
		NodeID: q.req.GetNodeId(), Directory: inspect.DirectoryText(q.resp.GetDirectoryId()),
		Changed: q.resp.GetChanged() && !q.req.GetDryRun(),
		Before:  inspect.VoterSetOf(q.resp.GetNow()), After: inspect.VoterSetOf(q.resp.GetAfter()),
	}
	if q.req.GetDryRun() {
		value.Steps = slices.Clone(q.resp.GetSteps())
	}
	table := output.Rows{Head: []string{"when", "voters", "healthy", "may fail"}}
	table.Add("before", session.IDs(value.Before.Voters), session.IDs(value.Before.Healthy), value.Before.Margin)
	table.Add("after", session.IDs(value.After.Voters), session.IDs(value.After.Healthy), value.After.Margin)
	for i, step := range value.Steps {
		table.Add(fmt.Sprint("step ", i+1), step)
	}
	if err := output.Print(w, q.session.Format, value, table); err != nil {
		return err
	}
	q.warnIfNotRepaired()
	fmt.Fprintln(q.session.Stderr, q.summary())
	return nil
}

func (q *quorumChange) warn() {
	if warning := q.resp.GetWarning(); warning != "" {
		fmt.Fprintln(q.session.Stderr, "warning:", human.Printable(warning))
	}
}

// warnIfNotRepaired prints a warning if the request has changed nothing, and names a voter that is not healthy.
func (q *quorumChange) warnIfNotRepaired() {
	id, now := q.req.GetNodeId(), inspect.VoterSetOf(q.resp.GetNow())
	if !q.needed() && slices.Contains(now.Voters, id) && !slices.Contains(now.Healthy, id) {
		fmt.Fprintf(q.session.Stderr, "warning: node %d is not healthy, and this command has not repaired it: a replacement needs an empty directory; run `skiff doctor`\n", id)
	}
}

// needed reports whether the quorum had anything to do for the request.
func (q *quorumChange) needed() bool { return q.resp.GetChanged() || !q.resp.GetDone() }

func (q *quorumChange) summary() string {
	switch id, removal := q.req.GetNodeId(), len(q.resp.GetDirectoryId()) == 0; {
	case !q.needed() && removal:
		return fmt.Sprintf("node %d is not a member, nothing changed", id)
	case !q.needed():
		return fmt.Sprintf("node %d is already a voter with this directory, nothing changed", id)
	case q.req.GetDryRun():
		return "dry run: nothing was changed"
	case removal:
		return fmt.Sprintf("node %d was removed; stop it, and remove its address from controller.quorum.bootstrap.servers", id)
	default:
		return fmt.Sprintf("node %d votes with directory %s", id, inspect.DirectoryText(q.resp.GetDirectoryId()))
	}
}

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
	store, err := q.session.QuorumTLS()
	if err != nil || store == nil || q.req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_ADD {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, q.session.Timeout)
	defer cancel()
	nodes := security.ControllerNames(ctx, q.client)
	old := &oldCertificate{
		shared: slices.ContainsFunc(nodes, func(n principal.Node) bool { return n.Role == principal.Broker }),
		command: access.DenyCommand(security.ClusterOf(nodes), q.req.GetNodeId(),
			q.req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE),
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

// AdviseDenials prints the commands that deny the nodes that a restore or a recovery has left behind. It denies
// nothing, because such nodes often return with an empty disk.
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
		printDenyCommand(w, id,
			access.DenyCommand(cluster, id, slices.ContainsFunc(voters, func(v bootstrap.Voter) bool { return v.NodeID == id })))
	}
}

// denyOldCertificate denies the certificate of the node that has left, or prints the command if it cannot know that
// this is safe. The change itself is done, so a failure is only a warning.
func (q *quorumChange) denyOldCertificate(ctx context.Context) {
	old := q.findOldCertificate(ctx)
	switch {
	case old == nil || old.name == "" || old.shared || !q.needed():
		q.adviseDenial(old)
		return
	case q.req.GetDryRun():
		fmt.Fprintf(q.session.Stderr, "the change would deny the old certificates of %s; --keep-certificate prevents that\n",
			human.Printable(old.name))
		return
	}
	q.awaitExit(ctx)
	ctx, cancel := context.WithTimeout(ctx, q.session.Timeout)
	defer cancel()
	denial, summary, err := q.denialOf(ctx, old.name)
	if err == nil {
		_, err = q.client.DenyCertificate(ctx,
			&controllerv1.DenyCertificateRequest{Context: session.RequestContext("DenyCertificate"), Denial: denial})
	}
	if err != nil {
		fmt.Fprintf(q.session.Stderr, "warning: cannot deny %s: %s\n",
			human.Printable(old.name), human.Printable(client.Reason(err)))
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
