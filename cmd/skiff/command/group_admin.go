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

// groupAdmin asks the coordinators of groups.
type groupAdmin struct {
	*kadm.Client
	f  *finder
	cl *kgo.Client
}

// ofGroups runs do with a client that asks about groups.
func (f *finder) ofGroups(cmd *cobra.Command, do func(context.Context, *groupAdmin) error) error {
	ctx, cancel := f.within(cmd)
	defer cancel()
	return f.connected(ctx, func(cl *kgo.Client) error {
		a := &groupAdmin{f.admin(cl), f, cl}
		defer func() { a.cl.Close() }()
		return do(ctx, a)
	})
}

// DescribeGroups tells of the groups that there are; the others have the error GROUP_ID_NOT_FOUND. No coordinator is looked for as long
// as no group was ever there: that alone would create the topic of their offsets.
func (a *groupAdmin) DescribeGroups(ctx context.Context, names ...string) (kadm.DescribedGroups, error) {
	described := kadm.DescribedGroups{}
	there, err := a.anyGroup(ctx)
	if there && err == nil {
		err = a.reach(ctx, func() error {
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

// anyGroup tells whether the cluster has the topic of groups' offsets. A broker that is behind may not know it yet.
func (a *groupAdmin) anyGroup(ctx context.Context) (bool, error) {
	topics, err := a.ListTopicsWithInternal(ctx, groups.OffsetsTopic)
	if err != nil || topics.Has(groups.OffsetsTopic) {
		return err == nil, err
	}
	if behind := a.f.awaitBrokers(ctx, a.cl); behind != nil {
		fmt.Fprintln(a.f.stderr, "warning: this may be old:", behind)
	}
	topics, err = a.ListTopicsWithInternal(ctx, groups.OffsetsTopic)
	return topics.Has(groups.OffsetsTopic), err
}

// reach repeats a request as long as a broker cannot be connected to. A client looks for a coordinator at one broker only, which may be
// down, and then keeps to the one that it has found, which may be down too and be replaced: so each time a new client asks.
func (a *groupAdmin) reach(ctx context.Context, ask func() error) error {
	ticker := time.NewTicker(presentPoll)
	defer ticker.Stop()
	for {
		err := ask()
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

// lags tells of groups and how much they have left to read.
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
		return lags, nil // the client would take none for all
	}
	found, err := a.Lag(ctx, there...)
	maps.Copy(lags, found)
	return lags, err
}

// withoutMembers returns an error unless there is such a group and nobody is in it.
func (a *groupAdmin) withoutMembers(ctx context.Context, name string) error {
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
