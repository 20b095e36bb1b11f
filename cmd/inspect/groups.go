package inspect

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// ListedGroup is the summary of a consumer group.
type ListedGroup struct {
	Group        string `json:"group"`
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
}

// Group is a consumer group with its members and offsets.
type Group struct {
	Group       string        `json:"group"`
	State       string        `json:"state"`
	Protocol    string        `json:"protocol"`
	Coordinator int32         `json:"coordinator"`
	Members     []GroupMember `json:"members"`
	Offsets     []GroupOffset `json:"offsets"`
	// Err is set if the group could not be described. Only its name is valid then.
	Err error `json:"-"`
}

// GroupMember is a group member. It may have no partitions assigned.
type GroupMember struct {
	ID       string  `json:"id"`
	Instance *string `json:"instance_id"`
	ClientID string  `json:"client_id"`
	Host     string  `json:"host"`
}

// GroupOffset is a group's position in one partition. Committed is nil before the first commit, and Member is nil
// if the partition is unassigned. End and Lag are nil if the partition is offline or deleted.
type GroupOffset struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Committed *int64  `json:"committed"`
	End       *int64  `json:"end"`
	Lag       *int64  `json:"lag"`
	Member    *string `json:"member"`
}

// Groups lists the consumer groups, sorted by name.
func (c *Cluster) Groups(ctx context.Context) (r Result[[]ListedGroup], err error) {
	r.Value = []ListedGroup{}
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		groups, err := admin.ListGroups(ctx)
		for _, g := range groups.Sorted() {
			r.Value = append(r.Value, ListedGroup{g.Group, g.State, g.ProtocolType, g.Coordinator})
		}
		return err
	})
	return r, err
}

// DescribeGroups returns one element for each name.
func (c *Cluster) DescribeGroups(ctx context.Context, names []string) (r Result[[]Group], err error) {
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		lags, err := admin.lags(ctx, names)
		for _, name := range names {
			r.Value = append(r.Value, describeGroup(name, lags[name]))
		}
		return err
	})
	return r, err
}

func describeGroup(name string, lag kadm.DescribedGroupLag) Group {
	g := Group{
		Group: name, Err: lag.Error(), State: lag.State, Protocol: lag.Protocol, Coordinator: lag.Coordinator.NodeID,
		Members: []GroupMember{}, Offsets: []GroupOffset{},
	}
	for _, m := range lag.Members {
		g.Members = append(g.Members, GroupMember{ID: m.MemberID, Instance: m.InstanceID, ClientID: m.ClientID, Host: strings.TrimPrefix(m.ClientHost, "/")})
	}
	for _, l := range lag.Lag.Sorted() {
		o := GroupOffset{Topic: l.Topic, Partition: l.Partition}
		if l.End.Err == nil {
			o.End = &l.End.Offset
		}
		if l.Err == nil {
			o.Lag = &l.Lag
		}
		if l.Commit.At >= 0 {
			o.Committed = &l.Commit.At
		}
		if l.Member != nil {
			o.Member = &l.Member.MemberID
		}
		g.Offsets = append(g.Offsets, o)
	}
	return g
}
