package kafka

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// requestAboutFoo returns a request in which every name is "foo" and every list has one item. Lists of partition
// numbers have duplicates. It uses reflection, so that it also covers APIs and fields that are added later.
func requestAboutFoo(key int16) kmsg.Request {
	req := kmsg.RequestForKey(key)
	fillWithFoo(reflect.ValueOf(req).Elem())
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		produce.Acks, produce.TransactionID = 1, nil
	}
	return req
}

func fillWithFoo(v reflect.Value) {
	if !v.CanSet() {
		return
	}
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p = "foo"
	case **string:
		*p = kmsg.StringPtr("foo")
	case *[]int32:
		*p = make([]int32, repeatsMax+2)
		return
	case *bool:
		*p = true
	case *kmsg.ConfigResourceType:
		*p = kmsg.ConfigResourceTypeTopic
	case interface{ Default() }:
		p.Default()
		for i := range v.NumField() {
			fillWithFoo(v.Field(i))
		}
	}
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillWithFoo(v.Index(0))
	}
}

// serversWithAndWithoutFoo returns two servers whose clients have no rights. Only the first has a topic, a group and a
// user named foo. Neither has a controller, so forwarding a request is a panic.
func serversWithAndWithoutFoo(t *testing.T) (with, without *testServer) {
	t.Helper()
	configure := func(c *Config) {
		withAuthorizer(c)
		c.Controller = struct{ Controller }{}
	}
	with, without = newTestServer(t, configure), newTestServer(t, configure)
	with.setImage(withTopic(t, with.image(), fsm.OffsetsTopic, 8,
		testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
	key := make([]byte, 32)
	with.applyRecords(t, &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
		Name: "foo", Mechanism: int32(fsm.ScramSHA256), Iterations: 4096, Salt: key, StoredKey: key, ServerKey: key,
	}}})
	revokeGroup, revokeTopic := with.allow(t, authorizer.Read,
		authorizer.Group("foo")), with.allow(t, authorizer.Read, authorizer.Topic("foo"))
	synctest.Wait() // the coordinator has loaded its partition
	commit := &kmsg.OffsetCommitRequest{Group: "foo", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "foo", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)},
	}}
	if resp := ask[*kmsg.OffsetCommitResponse](t, with, commit, 8); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("create the group: %+v", resp)
	}
	revokeGroup()
	revokeTopic()

	without.setImage(withoutTopic(t, without.image(), uuid(7)))
	for without.image().NextOffset() < with.image().NextOffset() { // ApiVersions shows the metadata offset
		without.allow(t, authorizer.Read, authorizer.Topic("unrelated"))
	}
	return with, without
}

// findLeaks sends each version of each API to both servers: once about foo, and once without names, which often means
// "all". It lists the requests whose responses differ in any byte.
func findLeaks(t *testing.T, with, without *testServer, apis []api) (leaks []string) {
	t.Helper()
	for _, a := range apis {
		requests := []kmsg.Request{requestAboutFoo(a.key)}
		if a.key != produceAPI.key { // by default it has acks=0 and no response
			requests = append(requests, kmsg.RequestForKey(a.key))
		}
		for version := a.served.Min; version <= a.served.Max; version++ {
			for _, req := range requests {
				first, second := ask[kmsg.Response](t, with, req, version), ask[kmsg.Response](t, without, req, version)
				if !bytes.Equal(first.AppendTo(nil), second.AppendTo(nil)) {
					leaks = append(leaks, fmt.Sprintf("%T\nwith foo:    %+v\nwithout foo: %+v", first, first, second))
				}
			}
		}
	}
	return leaks
}

func TestUserWithoutRightsCannotTellWhatExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		with, without := serversWithAndWithoutFoo(t)
		for _, leak := range findLeaks(t, with, without, allAPIs()) {
			t.Error(leak)
		}
		// A right on the group reveals nothing about the topics that it reads.
		without.setImage(withTopic(t, without.image(), fsm.OffsetsTopic, 8,
			testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
		with.allow(t, authorizer.All, authorizer.Group("*"))
		without.allow(t, authorizer.All, authorizer.Group("*"))
		synctest.Wait()
		for _, leak := range findLeaks(t, with, without, []api{offsetFetchAPI, offsetCommitAPI}) {
			t.Error(leak)
		}
		if with.Stats().Panics+without.Stats().Panics != 0 {
			t.Errorf("a request reached the controller: %q", slices.Concat(with.logged.all(), without.logged.all()))
		}
	})
}

func TestPlantedLeaksAreFound(t *testing.T) {
	lookUpFirst := func(ctx context.Context, s *Server, c *call, req kmsg.Request) (kmsg.Response, error) {
		resp, err := metadataAPI.handle(ctx, s, c, req)
		if topics := resp.(*kmsg.MetadataResponse).Topics; len(topics) > 0 && topicID(s.config.Image(), "foo").IsZero() {
			topics[0].ErrorCode = kerr.UnknownTopicOrPartition.Code
		}
		return resp, err
	}
	listAll := func(ctx context.Context, s *Server, _ *call, req kmsg.Request) (kmsg.Response, error) {
		return s.config.Groups.List(ctx, req.(*kmsg.ListGroupsRequest)), nil
	}
	for key, plant := range map[kmsg.Key]func(*api){
		kmsg.Metadata:                     func(a *api) { a.handle = lookUpFirst },
		kmsg.ListGroups:                   func(a *api) { a.handle = listAll },
		kmsg.DescribeUserSCRAMCredentials: func(a *api) { a.guard = guardNone("planted") },
	} {
		synctest.Test(t, func(t *testing.T) {
			with, without := serversWithAndWithoutFoo(t)
			planted := with.byKey[key.Int16()].api
			plant(planted)
			plant(without.byKey[key.Int16()].api)
			if len(findLeaks(t, with, without, []api{*planted})) == 0 {
				t.Errorf("the leak in %s was not found", key.Name())
			}
		})
	}
}
