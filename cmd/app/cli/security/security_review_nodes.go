package security

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/principal"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// ControllerNames returns the node names in the active controller's certificate. It returns none if it cannot get them.
func ControllerNames(ctx context.Context, c *client.Client) []principal.Node {
	status, _ := c.ActiveStatus(ctx)
	return doctor.NodeNames(status)
}

// ClusterOf returns the cluster in the names of one certificate, or "".
func ClusterOf(names []principal.Node) string {
	if len(names) == 0 {
		return ""
	}
	return names[0].Cluster
}

// warnOfRemovedNodes names the nodes that have left a cluster with TLS, and whose names are not denied.
func warnOfRemovedNodes(s *session.Session, cmd *cobra.Command, img *fsm.Image) error {
	if store, err := s.QuorumTLS(); err != nil || store == nil {
		return err
	}
	return s.WithQuorum(cmd, "review the certificates", func(ctx context.Context, c *client.Client) error {
		history, err := readEvents(ctx, s, &quorumv1.HistoryRequest{Registrations: true})
		if err != nil {
			cmd.PrintErrln("warning: the removed brokers are unknown:", err)
		}
		names := ControllerNames(ctx, c)
		for _, node := range removedNodes(img, history) {
			fix := "unless you have done so, run `skiff pki deny --cert FILE` with its certificate"
			if len(names) > 0 {
				node.Cluster = names[0].Cluster
				fix = fmt.Sprintf("run `skiff pki deny %s`", node)
			}
			if _, denied := img.Denial(node.String()); !denied {
				cmd.PrintErrf("warning: %s %d was removed, but its name is not denied; %s\n", node.Role, node.ID, human.Printable(fix))
			}
		}
		return nil
	})
}

// removedNodes returns the removed quorum nodes, and the brokers of the history that are not registered any more.
func removedNodes(img *fsm.Image, history inspect.Events) (nodes []principal.Node) {
	for v := range img.QuorumVoters() {
		if v.Removed() {
			nodes = append(nodes, principal.Node{Role: principal.Controller, ID: v.ID})
		}
	}
	for _, e := range history.List {
		for _, c := range e.GetChanges() {
			id, err := strconv.ParseInt(c.GetSubject(), 10, 32)
			node := principal.Node{Role: principal.Broker, ID: int32(id)}
			if _, registered := img.Broker(node.ID); err == nil && c.GetKind() == "broker" && !registered && !slices.Contains(nodes, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}
