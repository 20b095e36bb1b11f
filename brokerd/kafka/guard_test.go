package kafka

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func (f *fakeAdmin) CreateAcls(_ context.Context, req *controllerv1.CreateAclsRequest) (*controllerv1.CreateAclsResponse, error) {
	return recordCall[*controllerv1.CreateAclsResponse](f, req)
}

func (f *fakeAdmin) DeleteAcls(_ context.Context, req *controllerv1.DeleteAclsRequest) (*controllerv1.DeleteAclsResponse, error) {
	return recordCall[*controllerv1.DeleteAclsResponse](f, req)
}

// withAuthorizer enables the authorizer and auto-creation. The tests' clients are User:ANONYMOUS.
func withAuthorizer(c *Config) {
	c.Authorizer, c.AutoCreateTopics = access.NewChecker(access.Settings{Enabled: true}, c.Logger), true
}

// applyRecords publishes an image with the records, also to the authorizer.
func (ts *testServer) applyRecords(t *testing.T, records ...*metadatav1.Record) {
	t.Helper()
	old := ts.image()
	img := fold(t, old, records)
	ts.config.Authorizer.Apply(fsm.Diff(old, img), img)
	ts.setImage(img)
}

// allow adds an ACL for the tests' clients, and returns a function that removes it.
func (ts *testServer) allow(t *testing.T, op authorizer.Operation, r authorizer.Resource) (revoke func()) {
	t.Helper()
	id := uuid(byte(ts.image().NextOffset()))
	acl := fsm.ACL{
		ID: id, ResourceType: int32(r.Type), ResourceName: r.Name, PatternType: 3,
		Principal: anonymous, Host: "*", Operation: int32(op), Permission: 3,
	}
	ts.applyRecords(t, &metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: acl.Record()}})
	return func() {
		ts.applyRecords(t, &metadatav1.Record{Kind: &metadatav1.Record_RemoveAccessControlEntry{
			RemoveAccessControlEntry: &metadatav1.RemoveAccessControlEntry{Id: id.Bytes()},
		}})
	}
}

func TestEveryAPIHasAGuard(t *testing.T) {
	for _, a := range allAPIs() {
		if a.guard.isZero() {
			t.Errorf("%s has no guard", kmsg.NameForKey(a.key))
		}
		if a.early && a.guard.cluster != 0 {
			t.Errorf("%s would be denied before the broker has its ACLs", kmsg.NameForKey(a.key))
		}
	}
}

// fetchFoo returns a request for partition 0 of foo, from a follower or, with -1, from a consumer.
func fetchFoo(follower int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaState.ID, req.ReplicaState.Epoch = 17, follower, 1
	req.Topics = []kmsg.FetchRequestTopic{
		{TopicID: uuid(7), Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
	}
	return req
}

func wantFetched(t *testing.T, conn kmsg.Requestor, req *kmsg.FetchRequest, want int16) {
	t.Helper()
	resp, err := req.RequestWith(t.Context(), conn)
	if err != nil || resp.Topics[0].Partitions[0].ErrorCode != want {
		t.Fatalf("got %+v, %v; want code %d", resp, err, want)
	}
}

func TestFetchFollowsTheACLsOnAnOpenConnection(t *testing.T) {
	ts := newTestServer(t, withAuthorizer)
	conn, denied := ts.conn(t), kerr.TopicAuthorizationFailed.Code
	consumer, follower := fetchFoo(replica.ConsumerReplicaID), fetchFoo(2)

	revoke := ts.allow(t, authorizer.Read, authorizer.Topic("foo"))
	wantFetched(t, conn, consumer, 0)
	wantFetched(t, conn, follower, denied)
	revoke()

	revoke = ts.allow(t, authorizer.ClusterAction, authorizer.Cluster())
	wantFetched(t, conn, consumer, denied)
	wantFetched(t, conn, follower, 0)
	revoke()

	// A request that continues a session is checked before the session is used.
	follower.SessionID, follower.SessionEpoch = followerSessionID, 1
	wantFetched(t, conn, follower, denied)
}

// Clients do not retry a denial, so a broker must not deny before it has the current ACLs.
func TestStartingBrokerDeniesNothing(t *testing.T) {
	ts := newUnopenedServer(t, withAuthorizer)
	wantFetched(t, ts.conn(t), fetchFoo(2), kerr.NotLeaderForPartition.Code)
	for _, a := range []api{produceAPI, fetchAPI, listOffsetsAPI, offsetForLeaderEpochAPI} {
		ask[kmsg.Response](t, ts, requestAboutFoo(a.key), a.served.Min)
	}
	if log := strings.Join(ts.logged.all(), ""); strings.Contains(log, "access denied") {
		t.Error(log)
	}
}

func TestAutoCreationNeedsCreate(t *testing.T) {
	ts := newTestServer(t, withAuthorizer)
	created := make(chan *controllerv1.CreateTopicsRequest, 1)
	ts.controller.create = func(_ context.Context, req *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
		created <- req
		return &controllerv1.CreateTopicsResponse{}, nil
	}
	ts.allow(t, authorizer.Write, authorizer.Topic("*"))
	ts.allow(t, authorizer.Create, authorizer.Topic("b"))
	req := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{
		{Topic: kmsg.StringPtr("a")}, {Topic: kmsg.StringPtr("b")},
	}}
	resp := ask[*kmsg.MetadataResponse](t, ts, req, 12)
	if resp.Topics[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("topic a: %+v", resp.Topics[0])
	}
	if got := <-created; len(got.Topics) != 1 || got.Topics[0].Name != "b" || got.Context.Cause.Principal != anonymous {
		t.Errorf("the controller received %v", got)
	}
}

func TestAuditOnlyServesWhatItLogs(t *testing.T) {
	ts := newTestServer(t, func(c *Config) {
		c.Authorizer = access.NewChecker(access.Settings{Enabled: true, AuditOnly: true}, c.Logger)
	})
	ts.allow(t, authorizer.Write, authorizer.Topic("other"))
	wantFetched(t, ts.conn(t), fetchFoo(replica.ConsumerReplicaID), 0)
	wantFetched(t, ts.conn(t), fetchFoo(2), 0)
	if all := ask[*kmsg.MetadataResponse](t, ts, kmsg.NewPtrMetadataRequest(), 12); len(all.Topics) != 1 {
		t.Errorf("all topics: %+v", all.Topics)
	}
	for _, want := range []string{`operation=Read resource="Topic:foo"`, `operation=ClusterAction resource="Cluster:kafka-cluster"`} {
		if !slices.ContainsFunc(ts.logged.all(), func(line string) bool {
			return strings.Contains(line, want+" reason=resource_has_no_acl enforced=false")
		}) {
			t.Errorf("no line has %s: %q", want, ts.logged.all())
		}
	}
}
