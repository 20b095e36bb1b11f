package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	groups "github.com/skiffmq/skiff/brokerd/group"
)

// groupAdmin sends requests to group coordinators.
type groupAdmin struct {
	*kadm.Client
	f  *finder
	cl *kgo.Client
}

// withGroupAdmin calls do with a groupAdmin, within --timeout.
func (f *finder) withGroupAdmin(cmd *cobra.Command, do func(context.Context, *groupAdmin) error) error {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	return f.withKafkaClient(ctx, func(cl *kgo.Client) error {
		a := &groupAdmin{f.admin(cl), f, cl}
		defer func() { a.cl.Close() }()
		return do(ctx, a)
	})
}

// DescribeGroups describes groups, and reports missing ones as GROUP_ID_NOT_FOUND. If __consumer_offsets does not
// exist, it skips the request, because FindCoordinator would create that topic.
func (a *groupAdmin) DescribeGroups(ctx context.Context, names ...string) (kadm.DescribedGroups, error) {
	described := kadm.DescribedGroups{}
	there, err := a.hasOffsetsTopic(ctx)
	if errors.Is(err, kerr.TopicAuthorizationFailed) { // the rights on the group are enough, as for Kafka's tool
		there, err = true, nil
	}
	if there && err == nil {
		err = a.retryDial(ctx, func() error {
			described, err = a.Client.DescribeGroups(ctx, names...)
			return err
		})
	}
	if err != nil {
		return described, err
	}
	for _, name := range names {
		if g, ok := described[name]; !ok || g.State == "Dead" {
			described[name] = kadm.DescribedGroup{Group: name, Err: firstError(g.Err, kerr.GroupIDNotFound)}
		}
	}
	return described, nil
}

// hasOffsetsTopic reports whether __consumer_offsets exists. Before it returns false, it lets lagging brokers catch up.
func (a *groupAdmin) hasOffsetsTopic(ctx context.Context) (bool, error) {
	topics, err := a.ListTopicsWithInternal(ctx, groups.OffsetsTopic)
	if err != nil || topics.Has(groups.OffsetsTopic) {
		return err == nil, err
	}
	if behind := a.f.awaitBrokers(ctx, a.cl); behind != nil {
		fmt.Fprintln(a.f.stderr, "warning: the result may be stale:", behind)
	}
	topics, err = a.ListTopicsWithInternal(ctx, groups.OffsetsTopic)
	return topics.Has(groups.OffsetsTopic), err
}

// retryDial retries a request while it fails to connect. Each retry uses a new client, because franz-go queries only
// one broker for the coordinator and caches the result. Either broker may be down.
func (a *groupAdmin) retryDial(ctx context.Context, send func() error) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		err := send()
		var dial *net.OpError
		if !errors.As(err, &dial) || dial.Op != "dial" {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-ticker.C:
		}
		cl, err := kgo.NewClient(a.cl.Opts()...)
		if err != nil {
			return err
		}
		a.cl.Close()
		a.cl, a.Client = cl, a.f.admin(cl)
	}
}

// lags returns the members, offsets and lag of the groups.
func (a *groupAdmin) lags(ctx context.Context, names []string) (kadm.DescribedGroupLags, error) {
	described, err := a.DescribeGroups(ctx, names...)
	if err != nil {
		return nil, err
	}
	lags := kadm.DescribedGroupLags{}
	var there []string
	for _, g := range described.Sorted() {
		if g.Err != nil {
			lags[g.Group] = kadm.DescribedGroupLag{Group: g.Group, DescribeErr: g.Err}
			continue
		}
		there = append(there, g.Group)
	}
	if len(there) == 0 {
		return lags, nil // kadm treats an empty list as "all groups"
	}
	found, err := a.Lag(ctx, there...)
	maps.Copy(lags, found)
	return lags, err
}

// checkEmpty returns an error unless the group exists and has no members.
func (a *groupAdmin) checkEmpty(ctx context.Context, name string) error {
	described, err := a.DescribeGroups(ctx, name)
	g := described[name]
	switch {
	case err != nil || g.Err != nil:
		return firstError(err, g.Err)
	case g.State != emptyGroup:
		return kerr.NonEmptyGroup
	}
	return nil
}
