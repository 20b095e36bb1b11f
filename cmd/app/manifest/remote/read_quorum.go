package remote

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// readQuorum reads one image. Only a super user gets quotas and users with it. The public image shows them as empty, so
// other callers ask for them separately.
func (r *Remote) readQuorum(ctx context.Context, q query) error {
	ctx, cancel := r.timed(ctx)
	defer cancel()
	has := func(k manifest.Kind) bool { return slices.Contains(q.Kinds, k) }
	var read inspect.Result[*fsm.Image]
	var err error
	r.unrestricted = has(manifest.Quotas) || has(manifest.Users) || !q.export && has(manifest.ACLs)
	if r.unrestricted {
		read, err = r.Cluster.FullImageAt(ctx, q.asOf)
		r.unrestricted = !client.IsDenial(err) || q.asOf != ""
	}
	if !r.unrestricted {
		read, err = r.Cluster.ImageAt(ctx, q.asOf)
	}
	if err != nil {
		return err
	}
	if len(read.Warnings) > 0 { // old metadata would give a wrong plan, or a file that prunes the newest objects
		return exit.Failed("`skiff quorum status` shows whether a controller is active", "%s", read.Warnings[0])
	}
	r.image = read.Value
	if q.asOf != "" {
		if err := r.checkMoment(ctx, q.asOf); err != nil {
			return err
		}
	}
	r.readImage()
	if !r.unrestricted && has(manifest.Users) {
		resp, err := r.Cluster.QuorumClient().ListScramCredentials(ctx,
			&controllerv1.ListScramCredentialsRequest{Context: r.Context("ListScramCredentials")})
		if err != nil {
			return advice.QuorumError("list the users", err)
		}
		r.addUsers(resp)
	}
	if !r.unrestricted && has(manifest.Quotas) {
		return r.readQuotas(ctx)
	}
	return nil
}

// checkMoment refuses a past image that may not be the state at that moment. An undo would prune what it lacks.
func (r *Remote) checkMoment(ctx context.Context, moment string) error {
	if r.image.ClaimOffset() < 0 {
		return exit.Failed("`skiff history` shows the available offsets and times",
			"--as-of %s is before the cluster was created or last restored", moment)
	}
	if _, err := r.Cluster.QuorumClient().ActiveStatus(ctx); err != nil { // a node that lags has answered
		return advice.QuorumError("export the metadata as of "+moment, err)
	}
	return nil
}

func (r *Remote) readImage() {
	img, s := r.image, r.state
	resources := []fsm.ConfigResource{fsm.BrokerResource("")}
	for b := range img.Brokers() {
		s.Brokers[b.ID] = manifest.Broker{Rack: b.Rack, Open: b.Active() && b.AcceptsReplicas()}
		resources = append(resources, fsm.BrokerResource(fmt.Sprint(b.ID)))
	}
	for c := range img.Controllers() {
		resources = append(resources, fsm.BrokerResource(fmt.Sprint(c.ID)))
	}
	for id := range img.ConfiguredGroups() {
		resources = append(resources, fsm.GroupResource(id))
	}
	for t := range img.Topics() {
		live := manifest.LiveTopic{ID: t.ID(), Internal: fsm.IsInternalTopic(t.Name()), Mirror: img.MirrorOf(t.Name())}
		for _, p := range t.Partitions() {
			live.Partitions = append(live.Partitions,
				manifest.Partition{Leader: p.Leader, Replicas: without(p.Replicas, p.Removing...), ISR: p.ISR})
		}
		s.Topics[t.Name()] = live
		resources = append(resources, fsm.TopicResource(t.Name()))
	}
	for _, resource := range resources {
		s.Configs[resource] = configsOf(img, resource)
	}
	for a := range img.ACLs() {
		s.ACLs[a.Binding()] = true
	}
	for q := range img.Quotas() {
		put(s.Quotas, q.Entity, q.Key, q.Value)
	}
	for c := range img.ScramCredentials() {
		put(s.Users, manifest.UserName(c.User), c.Mechanism, c.Iterations)
	}
}

// configsOf returns an empty map if img is nil.
func configsOf(img *fsm.Image, resource fsm.ConfigResource) map[string]string {
	configs := map[string]string{}
	if img != nil {
		for _, e := range img.Configs(resource) {
			configs[e.Key] = strings.TrimSpace(e.Value)
		}
	}
	return configs
}

func without[T comparable](all []T, removed ...T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return slices.Contains(removed, x) })
}

// put sets m[outer][inner].
func put[Outer, Inner comparable, V any](m map[Outer]map[Inner]V, outer Outer, inner Inner, value V) {
	if m[outer] == nil {
		m[outer] = map[Inner]V{}
	}
	m[outer][inner] = value
}

func (r *Remote) addUsers(resp *controllerv1.ListScramCredentialsResponse) {
	for _, c := range resp.GetCredentials() {
		put(r.state.Users, manifest.UserName(c.GetName()), fsm.ScramMechanism(c.GetMechanism()), c.GetIterations())
	}
}
