package inspect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ListedGroup is the summary of a consumer group.
type ListedGroup struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
}

// Group is a consumer group with its members and offsets.
type Group struct {
	Group string `json:"group"`
	// Type is "classic", or "consumer" for a group of KIP-848.
	Type  string `json:"type"`
	State string `json:"state"`
	// Protocol is the assignor.
	Protocol string `json:"protocol"`
	// Epoch is the group epoch, and AssignmentEpoch the one that the targets were computed for. Both are nil in a classic group.
	Epoch           *int32        `json:"epoch"`
	AssignmentEpoch *int32        `json:"assignment_epoch"`
	Coordinator     int32         `json:"coordinator"`
	Members         []GroupMember `json:"members"`
	Offsets         []GroupOffset `json:"offsets"`
	// Err is set if the group could not be described. Only its name is valid then.
	Err error `json:"-"`
}

// GroupMember is a group member. It may have no partitions assigned.
type GroupMember struct {
	ID       string  `json:"id"`
	Instance *string `json:"instance_id"`
	ClientID string  `json:"client_id"`
	Host     string  `json:"host"`
	// Type is the protocol that the member uses. It differs from the group's type during an upgrade of the application.
	Type string `json:"type"`
	// Topics and TopicRegex are the subscription.
	Topics     []string   `json:"topics,omitempty"`
	TopicRegex string     `json:"topic_regex,omitempty"`
	Assignment Assignment `json:"assignment"`
	// Epoch is the member epoch, and Target the assignment that the member is moving to. Both are nil in a classic group.
	Epoch  *int32     `json:"epoch"`
	Target Assignment `json:"target_assignment"`
}

// Assignment holds sorted partition numbers by topic.
type Assignment map[string][]int32

// String returns for example "a:0,1 b:2".
func (a Assignment) String() string {
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(a)) {
		topics = append(topics, topic+":"+strings.ReplaceAll(strings.Trim(fmt.Sprint(a[topic]), "[]"), " ", ","))
	}
	return strings.Join(topics, " ")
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
			r.Value = append(r.Value, ListedGroup{g.Group, g.GroupType, g.State, g.ProtocolType, g.Coordinator})
		}
		return err
	})
	return r, err
}

// DescribeGroups returns one element for each name.
func (c *Cluster) DescribeGroups(ctx context.Context, names []string) (r Result[[]Group], err error) {
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		for _, name := range names {
			g, err := admin.DescribeGroup(ctx, name)
			if err == nil && g.Err == nil {
				g.Offsets, err = admin.groupOffsets(ctx, g)
			}
			if _, refused := errors.AsType[*kerr.Error](err); refused {
				g.Err = err
			} else if err != nil {
				return err
			}
			r.Value = append(r.Value, g)
		}
		return nil
	})
	return r, err
}
