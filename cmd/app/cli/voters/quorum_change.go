package voters

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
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
	var refused *client.Error
	if errors.As(err, &refused) {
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
		NodeID: q.req.GetNodeId(), Directory: inspect.DirectoryText(q.resp.GetDirectoryId()), Changed: q.resp.GetChanged() && !q.req.GetDryRun(),
		Before: inspect.VoterSetOf(q.resp.GetNow()), After: inspect.VoterSetOf(q.resp.GetAfter()),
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
	q.warn()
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
