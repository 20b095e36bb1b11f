// Package kubernetes does the steps of the Helm chart that templates cannot express
// (docs/internals/design/tools.md#helm-chart).
//
// [Release.Prepare] runs in a hook, before Helm changes any object. [Release.Maintain] runs in the admin pod,
// [Release.Rack] before each broker, and [AwaitBrokers] before `skiff apply`. Every step is safe to repeat. Quorum
// nodes and brokers never call Kubernetes.
//
// The names of objects and of their keys are shared with packaging/helm/skiff.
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

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/sleep"
)

// The ordinal of a pod is its node id. These are the first ordinals of the two StatefulSets.
const (
	firstBroker = 1
	firstVoter  = 1001
)

// Certificates says where the certificates of a release come from.
type Certificates string

const (
	// Issued certificates are signed and renewed by this package.
	Issued Certificates = "issued"
	// Own certificates are in Secrets that the operator or cert-manager writes.
	Own Certificates = "own"
	// None means that the cluster has no TLS, no SASL and no ACLs.
	None Certificates = "none"
)

// Release is one installation of the chart.
type Release struct {
	// Name is the prefix of all object names.
	Name string
	// Domain follows the name of a Service in DNS, for example kafka.svc.cluster.local.
	Domain string
	// Brokers and Voters are the wanted numbers of pods.
	Brokers, Voters int
	// ExternalHost is the name of a broker outside Kubernetes, or empty. {id} stands for the broker's id.
	ExternalHost string
	// ConsoleHosts are further names of the console.
	ConsoleHosts []string
	Certificates Certificates
	// NoInit leaves an empty quorum uninitialised, so that a snapshot can be restored into it.
	NoInit bool

	API    *API
	Logger hclog.Logger
	// Skiff runs a command of the skiff tool as a super user, with the given standard input.
	Skiff func(ctx context.Context, input string, args ...string) error
	// ClusterID returns the id of the running cluster.
	ClusterID func(ctx context.Context) (string, error)
}

// service returns the DNS name of a component's Service.
func (r *Release) service(component string) string {
	return fmt.Sprintf("%s-%s.%s", r.Name, component, r.Domain)
}

// pod returns the DNS name of a node.
func (r *Release) pod(component string, id int) string {
	return fmt.Sprintf("%s-%s-%d.%s", r.Name, component, id, r.service(component))
}

// applyVoters returns the command that makes the wanted pods the voters. With a cluster id it never creates a cluster.
func (r *Release) applyVoters(clusterID string) []string {
	var voters []string
	for id := firstVoter; id < firstVoter+r.Voters; id++ {
		voters = append(voters, fmt.Sprintf("%d@%s:9093", id, r.pod("quorum", id)))
	}
	args := []string{"quorum", "apply", "--voters", strings.Join(voters, ",")}
	if clusterID != "" {
		args = append(args, "--cluster-id", clusterID)
	}
	if clusterID != "" || r.NoInit {
		args = append(args, "--no-init")
	}
	if r.Voters == 1 {
		args = append(args, "--accept-no-margin")
	}
	return args
}

// These are keys of the ConfigMap NAME-cluster.
const (
	// clusterIDKey records that the quorum was initialised. The chart does not render it. So upgrades keep it, and an
	// uninstall removes it.
	clusterIDKey = "cluster.id"
	// certificatesKey has the [Certificates] that the pods use.
	certificatesKey = "certificates"
)

func (r *Release) recordPath() string { return r.API.path("configmaps", r.Name+"-cluster") }

// readRecord returns the data of the ConfigMap NAME-cluster, or nil before the chart is installed.
func (r *Release) readRecord(ctx context.Context) (map[string]string, error) {
	var record object[string]
	if err := r.API.get(ctx, r.recordPath(), &record); !errors.Is(err, errNotFound) {
		return record.Data, err
	}
	return nil, nil
}

// Rack returns the broker configuration that makes a label of a Kubernetes node the rack. If the node lacks the
// label, the rack is empty.
func (r *Release) Rack(ctx context.Context, node, label string) (string, error) {
	var found object[string]
	if err := r.API.get(ctx, "/api/v1/nodes/"+node, &found); err != nil {
		return "", err
	}
	rack := found.Metadata.Labels[label]
	if rack == "" {
		r.Logger.Warn("the broker has no rack, because its node lacks the label", "node", node, "label", label)
		return "broker.rack=\n", nil // a broker refuses a file without keys
	}
	return "broker.rack=" + rack +
		"\nreplica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n", nil
}

// Prepare writes the Secrets that the wanted pods need, and removes the nodes of all other pods from the cluster.
// Without such pods it does not connect to the cluster, so that an upgrade can repair one that is down.
func (r *Release) Prepare(ctx context.Context, now time.Time) error {
	if r.Brokers < 1 || r.Voters < 1 {
		return exit.Usage("set broker.replicas and quorum.replicas",
			"want at least one broker and one voter, got %d and %d", r.Brokers, r.Voters)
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
	brokers, voters := r.surplus(claims.Items,
		"broker", firstBroker+r.Brokers), r.surplus(claims.Items, "quorum", firstVoter+r.Voters)
	switch {
	case len(brokers)+len(voters) == 0:
		return nil
	case record == nil:
		return exit.Refused("install with the earlier numbers of replicas and then scale down, or delete those claims",
			"the claims of nodes %s remain from an earlier installation, which had more replicas",
			strings.Join(slices.Concat(brokers, voters), ", "))
	case record[clusterIDKey] == "": // for example, the pods of the first attempt did not fit on the nodes
		r.Logger.Warn("no cluster is recorded yet, so no node is removed and all claims stay",
			"brokers", brokers, "voters", voters)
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
// It then deletes the claims, because the cluster refuses the directory of a removed node if the pod returns.
// Kubernetes keeps each claim until its pod has gone. The StatefulSet's own policy whenScaled=Delete is no alternative:
// with it, `kubectl scale --replicas=0` would delete all data.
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
			_, err := r.API.send(ctx, http.MethodDelete, r.API.path("persistentvolumeclaims", name), struct{}{})
			if err != nil && !errors.Is(err, errNotFound) {
				return err
			}
			r.Logger.Info("claim of a removed node deleted", "name", name)
		}
	}
	return nil
}

const (
	// renewInterval is the time between two checks of the Secrets. A certificate is due for 60 days.
	renewInterval = time.Hour
	// retryInterval is the pause after a failure. A rolling update of the quorum causes some.
	retryInterval = 3 * time.Second
)

// Maintain sets up the cluster once, and renews certificates until ctx is done. It retries after every failure, and
// passes the result of each attempt to report.
//
// The voters are not applied again later. This process still runs while the hook of the next upgrade removes some.
func (r *Release) Maintain(ctx context.Context, report func(error)) {
	for done := false; ; {
		err := r.writeSecrets(ctx, time.Now())
		if err == nil && !done {
			err = r.setUp(ctx)
			done = err == nil
		}
		if ctx.Err() != nil {
			return
		}
		report(err)
		pause, fix := retryInterval, ""
		if e, ok := errors.AsType[*exit.Error](err); ok {
			fix = e.Fix
		}
		if err == nil {
			pause = renewInterval
		} else {
			r.Logger.Error("attempt failed, retrying", "error", err, "fix", fix)
		}
		sleep.For(ctx, pause)
	}
}

// setUp applies the voters, records the cluster id, and gives the super user and the console their access.
func (r *Release) setUp(ctx context.Context) error {
	var record object[string]
	err := r.API.get(ctx, r.recordPath(), &record)
	if err != nil { // also if it is missing: it may have had a cluster id
		return err
	}
	clusterID := record.Data[clusterIDKey]
	if err := r.Skiff(ctx, "", r.applyVoters(clusterID)...); err != nil {
		return err
	}
	if clusterID == "" {
		if clusterID, err = r.ClusterID(ctx); err != nil {
			return err
		}
		if _, err := r.API.send(ctx, http.MethodPatch, r.recordPath(),
			object[string]{Data: map[string]string{clusterIDKey: clusterID}}); err != nil {
			return err
		}
		r.Logger.Info("cluster id recorded", "cluster_id", clusterID)
	}
	if r.Certificates == None {
		return nil
	}
	superuser, err := r.readSecret(ctx, superuserSecret)
	if err != nil {
		return err
	}
	if err := r.Skiff(ctx, string(superuser.Data[passwordKey]), "user", "set", pki.Admin); err != nil {
		return err
	}
	return r.Skiff(ctx, "", "acl", "add", "--allow-principal", "User:CN="+consoleUser, "--operation", "describe",
		"--cluster", "--topic", "*", "--group", "*", "--transactional-id", "*")
}
