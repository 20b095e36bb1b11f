// Package kubernetes does the steps of the Helm chart that templates cannot express
// (docs/internals/design/tools.md#helm-chart).
//
// [Release.Prepare] runs in a hook, before Helm changes any object. [Release.Maintain] runs in the admin pod, and
// [Release.Rack] before each broker. Every step is safe to repeat. Quorum nodes and brokers never call Kubernetes.
//
// The names of objects and of their keys are shared with packaging/helm/skiff.
package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"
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
	return "broker.rack=" + rack + "\nreplica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n", nil
}
