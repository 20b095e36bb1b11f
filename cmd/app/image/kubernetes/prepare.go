package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

// Prepare writes the Secrets that the wanted pods need, and removes the nodes of all other pods from the cluster.
// Without such pods it does not connect to the cluster, so that an upgrade can repair one that is down.
func (r *Release) Prepare(ctx context.Context, now time.Time) error {
	if r.Brokers < 1 || r.Voters < 1 {
		return exit.Usage("set broker.replicas and quorum.replicas", "want at least one broker and one voter, got %d and %d", r.Brokers, r.Voters)
	}
	record, err := r.readRecord(ctx)
	if err != nil {
		return err
	}
	if was := Certificates(record[certificatesKey]); record[clusterIDKey] != "" && was != r.Certificates {
		return exit.Refused("keep the values below security; to change them, uninstall the release and install it again, which keeps the volumes",
			"the certificates cannot change from %q to %q in a rolling update, because old and new pods would reject each other", was, r.Certificates)
	}
	if err := r.writeSecrets(ctx, now); err != nil {
		return err
	}
	var claims struct{ Items []object[string] } // selected by name, because a claim that was made by hand has no labels
	if err := r.API.get(ctx, r.API.path("persistentvolumeclaims", ""), &claims); err != nil {
		return err
	}
	brokers, voters := r.surplus(claims.Items, "broker", firstBroker+r.Brokers), r.surplus(claims.Items, "quorum", firstVoter+r.Voters)
	switch {
	case len(brokers)+len(voters) == 0:
		return nil
	case record == nil:
		return exit.Refused("install with the earlier numbers of replicas and then scale down, or delete those claims",
			"the claims of nodes %s remain from an earlier installation, which had more replicas", strings.Join(slices.Concat(brokers, voters), ", "))
	case record[clusterIDKey] == "": // for example, the pods of the first attempt did not fit on the nodes
		r.Logger.Warn("no cluster is recorded yet, so no node is removed and all claims stay", "brokers", brokers, "voters", voters)
		return nil
	}
	return r.shrink(ctx, []removal{
		// All brokers can read each other's keys, so a denial would only keep the id from returning.
		{"broker", brokers, slices.Concat([]string{"broker", "remove", "--keep-certificate"}, brokers)},
		{"quorum", voters, r.applyVoters(record[clusterIDKey])},
	})
}

func (r *Release) claimPrefix(component string) string {
	return fmt.Sprintf("data-%s-%s-", r.Name, component)
}

// surplus returns the ids of a component that have a claim and are at least end.
func (r *Release) surplus(claims []object[string], component string, end int) (ids []string) {
	for _, claim := range claims {
		ordinal, ours := strings.CutPrefix(claim.Metadata.Name, r.claimPrefix(component))
		if id, err := strconv.Atoi(ordinal); ours && err == nil && id >= end {
			ids = append(ids, ordinal)
		}
	}
	return ids
}

// removal is the command that removes some nodes of a component from the cluster.
type removal struct {
	component    string
	ids, command []string
}

// shrink checks all removals before it starts one, so that a refusal changes nothing.
//
// It then deletes the claims, because the cluster refuses the directory of a removed node if the pod returns. Kubernetes
// keeps each claim until its pod has gone. The StatefulSet's own policy whenScaled=Delete is no alternative: with it,
// `kubectl scale --replicas=0` would delete all data.
func (r *Release) shrink(ctx context.Context, removals []removal) error {
	removals = slices.DeleteFunc(removals, func(m removal) bool { return len(m.ids) == 0 })
	for _, m := range removals {
		if err := r.Skiff(ctx, "", slices.Concat(m.command, []string{"--dry-run"})...); err != nil {
			r.Logger.Error("cannot scale down; no node was removed", "component", m.component, "nodes", m.ids)
			return err
		}
	}
	for _, m := range removals {
		if err := r.Skiff(ctx, "", m.command...); err != nil {
			return err
		}
		for _, id := range m.ids {
			name := r.claimPrefix(m.component) + id
			if _, err := r.API.send(ctx, http.MethodDelete, r.API.path("persistentvolumeclaims", name), struct{}{}); err != nil && !errors.Is(err, errNotFound) {
				return err
			}
			r.Logger.Info("claim of a removed node deleted", "name", name)
		}
	}
	return nil
}
