// Package migrate has the logic of `skiff mirror`: it compares this cluster with the source of a mirror, and moves
// topics and groups over. It asks the source with the operator's rights, and never changes it.
//
// It prints nothing. An error that has a next step is an [exit.Error].
package migrate

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Source is the cluster that a mirror copies. None of its clients creates a topic by asking for it.
type Source struct {
	*Logs
	ClusterID string
	// Bootstrap lists the addresses in its file.
	Bootstrap []string
	// Admin and Kafka are for groups, ACLs and quotas.
	Admin *kadm.Client
	Kafka *kgo.Client
}

// OpenSource reads a file for [config.LoadSource], and connects. Of cfg it uses Timeout, Version and Dial. The caller
// closes the result.
func OpenSource(ctx context.Context, path string, cfg inspect.Config) (*Source, error) {
	settings, err := config.LoadSource(path)
	if err != nil {
		return nil, exit.Usage("--source-config takes a file with bootstrap.servers and Kafka's client keys for TLS and SASL",
			"%w", err)
	}
	cfg.Credentials, cfg.ClusterID = config.Client{SASL: settings.SASL, BrokerTLS: settings.TLS}, ""
	first := newLogs("the source", settings.Bootstrap, cfg)
	defer first.Close()
	resp, err := first.Request(ctx, source.AnyBroker, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return nil, exit.Failed("check that the source runs, and the keys in "+path,
			"the source at %s: %w", strings.Join(settings.Bootstrap, ", "), err)
	}
	id := resp.(*kmsg.MetadataResponse).ClusterID
	if id == nil || *id == "" {
		return nil, exit.Failed("repeat the command when it has started", "the source has no cluster id")
	}
	cfg.ClusterID = *id
	cl, err := cfg.DialBrokers(settings.Bootstrap, kgo.RequestTimeoutOverhead(cfg.Timeout))
	if err != nil {
		return nil, err
	}
	return &Source{newLogs("the source", settings.Bootstrap, cfg), *id, settings.Bootstrap, kadm.NewClient(cl), cl}, nil
}

// Close closes the connections. s may be nil.
func (s *Source) Close() {
	if s != nil {
		s.Logs.Close()
		s.Kafka.Close()
	}
}

// acls returns all ACLs of the source, without ids. Without an authorizer it fails with kerr.SecurityDisabled.
func (s *Source) acls(ctx context.Context) (list []fsm.ACL, _ error) {
	const anything = 1 // the value of ANY in each of Kafka's enums
	resp, err := viabroker.Client{Kafka: s.Kafka}.ListAcls(ctx, &controllerv1.ListAclsRequest{
		Filter: &controllerv1.AclFilter{
			ResourceType: anything, PatternType: anything, Operation: anything, Permission: anything,
		},
	})
	for _, e := range resp.GetEntries() {
		acl, _ := fsm.ACLFromProto(e) // only an id can be invalid, and there is none
		list = append(list, acl)
	}
	return list, err
}

// IsFence reports whether an ACL has the form with which an operator stops the producers of a topic on the source.
func IsFence(a fsm.ACL) bool {
	return a.Binding() == fsm.ACL{
		ResourceType: int32(kmsg.ACLResourceTypeTopic), ResourceName: a.ResourceName,
		PatternType: int32(kmsg.ACLResourcePatternTypeLiteral), Principal: "User:*", Host: "*",
		Operation: int32(kmsg.ACLOperationWrite), Permission: int32(kmsg.ACLPermissionTypeDeny),
	}
}

// coversTopic reports whether an ACL applies to a topic.
func coversTopic(a fsm.ACL, topic string) bool {
	if a.ResourceType != int32(kmsg.ACLResourceTypeTopic) {
		return false
	} else if a.PatternType == int32(kmsg.ACLResourcePatternTypePrefixed) {
		return strings.HasPrefix(topic, a.ResourceName)
	}
	return a.ResourceName == topic || a.ResourceName == "*"
}
