package kafka

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

func (f *fakeAdmin) ChangeQuorum(_ context.Context, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error) {
	return recordCall[*quorumv1.ChangeQuorumResponse](f, req)
}

// AwaitQuorumChange times out if the scripted response has a warning.
func (f *fakeAdmin) AwaitQuorumChange(
	_ context.Context, _ int32, accepted *quorumv1.ChangeQuorumResponse, _ func(string),
) (*quorumv1.Membership, error) {
	if accepted.GetWarning() != "" {
		return nil, &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT, Message: accepted.GetWarning()}
	}
	return accepted.GetAfter(), nil
}

func TestVoterChangesUseKafkasErrorCodes(t *testing.T) {
	for name, tc := range map[string]struct {
		cluster     *string
		reply       *quorumv1.ChangeQuorumResponse
		err         error
		add, remove error
	}{
		"done":          {reply: &quorumv1.ChangeQuorumResponse{Changed: true}},
		"in progress":   {reply: &quorumv1.ChangeQuorumResponse{}},
		"nothing to do": {reply: &quorumv1.ChangeQuorumResponse{Done: true}, add: kerr.DuplicateVoter, remove: kerr.VoterNotFound},
		"slow":          {reply: &quorumv1.ChangeQuorumResponse{Warning: "waits"}, add: kerr.RequestTimedOut, remove: kerr.RequestTimedOut},
		"refused": {err: &client.Error{
			Code: controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
		}, add: kerr.InvalidRequest, remove: kerr.InvalidRequest},
		"other cluster": {cluster: kmsg.StringPtr("other"), add: kerr.InconsistentClusterID, remove: kerr.InconsistentClusterID},
	} {
		ts := newTestServer(t, nil)
		ts.controller.reply, ts.controller.err = tc.reply, tc.err
		added := ask[*kmsg.AddRaftVoterResponse](t, ts, &kmsg.AddRaftVoterRequest{
			ClusterID: tc.cluster, VoterID: 104, VoterDirectoryID: uuid(4),
			Listeners: []kmsg.AddRaftVoterRequestListener{{Host: "::1", Port: 9093}},
		}, 0)
		sent, ok := ts.controller.asked.(*quorumv1.ChangeQuorumRequest)
		if ok != (tc.cluster == nil) || ok && sent.GetAddress() != "[::1]:9093" {
			t.Errorf("%s: forwarded %v", name, sent)
		}
		removed := ask[*kmsg.RemoveRaftVoterResponse](t, ts,
			&kmsg.RemoveRaftVoterRequest{ClusterID: tc.cluster, VoterID: 104, VoterDirectoryID: uuid(4)}, 0)
		if got, want := fmt.Sprint(kerr.ErrorForCode(added.ErrorCode),
			kerr.ErrorForCode(removed.ErrorCode)), fmt.Sprint(tc.add, tc.remove); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

// The new disk of node 102 is a learner at the address of the lost one. Neither is registered.
func TestDescribeQuorumListsLearnersAsObservers(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.setImage(fold(t,
		ts.image(), []*metadatav1.Record{{Kind: &metadatav1.Record_ControllerRegistered{ControllerRegistered: &metadatav1.ControllerRegistered{
			NodeId: 101, DirectoryId: uuid(1).Bytes(), IncarnationId: uuid(9).Bytes(), Listeners: []*metadatav1.Listener{
				listenerAt("QUORUM", "c1", 9093),
			},
		}}}}))
	ts.controller.status = map[string]*quorumv1.StatusResponse{
		"c1:9093": {
			DirectoryId: uuid(1).Bytes(), Active: true, CommitIndex: 9, NextMetadataOffset: 50,
			Voters: []*quorumv1.Voter{{
				NodeId: 101, DirectoryId: uuid(1).Bytes(), Address: "c1:9093",
			}, {NodeId: 102, DirectoryId: uuid(2).Bytes(), Address: "c2:9093"}},
			Learners: []*quorumv1.Voter{{NodeId: 102, DirectoryId: uuid(3).Bytes(), Address: "c2:9093"}},
		},
		"c2:9093": {DirectoryId: uuid(3).Bytes(), NextMetadataOffset: 40},
	}
	resp := ask[*kmsg.DescribeQuorumResponse](t, ts, &kmsg.DescribeQuorumRequest{
		Topics: []kmsg.DescribeQuorumRequestTopic{
			{Topic: quorumapi.MetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
		},
	}, 2)
	p := resp.Topics[0].Partitions[0]
	if v := p.CurrentVoters; len(v) != 2 || v[1].ReplicaDirectoryID != uuid(2) || v[1].LogEndOffset != -1 {
		t.Errorf("voters %+v", v)
	}
	if o := p.Observers; len(o) != 1 || o[0].ReplicaDirectoryID != uuid(3) || o[0].LogEndOffset != 40 {
		t.Errorf("observers %+v", o)
	}
	if n := resp.Nodes; len(n) != 2 || n[0].Listeners[0].Name != "QUORUM" || n[1].Listeners[0].Host != "c2" {
		t.Errorf("nodes %+v", n)
	}
}
