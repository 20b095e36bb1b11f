package quorum_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/pki"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// wireBytes returns all that a stream sends within a second. An Empty keeps every byte as an unknown field.
func (q *tlsQuorum) wireBytes(conn *grpc.ClientConn, method string, request proto.Message) (all []byte) {
	ctx, cancel := context.WithTimeout(q.t.Context(), time.Second)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	q.want(err, "")
	q.want(stream.SendMsg(request), "")
	for m := new(emptypb.Empty); stream.RecvMsg(m) == nil; {
		all = append(all, m.ProtoReflect().GetUnknown()...)
	}
	return all
}

func TestPublicStreamsContainNoSecret(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		q.allow("alice", authorizer.Describe, authorizer.Cluster())
		admin, alice, start := q.connect(q.as(pki.Client("admin"))), q.connect(q.as(pki.Client("alice"))), q.Active().Image()
		for method, request := range map[string]string{
			"AlterScramCredentials": `upsertions {name: "visible-user" mechanism: 1 iterations: 4096 salt: "the salt of a user" salted_password: "0123456789abcdef0123456789abcdef"}`,
			"CreateDelegationToken": `owner: "User:bob"`,
			"AlterClientQuotas":     `entries {entity {type: "user" name: "the user of a quota"} changes {key: "producer_byte_rate" value: 1024}}`,
		} {
			_, err := q.call(admin, method, fmt.Sprintf("context {request_id: %.16q} %s", "id of "+method, request))
			q.want(err, "")
		}
		secrets, img := []string{"the user of a quota"}, q.Active().Image()
		for c := range img.ScramCredentials() {
			secrets = append(secrets, string(c.Salt), string(c.StoredKey), string(c.ServerKey))
		}
		for token := range img.Tokens() {
			c := token.Credentials[0] // its salt is the token's id, which the history shows
			secrets = append(secrets, string(c.StoredKey), string(c.ServerKey))
		}
		for r := range img.StoredResponses() {
			secrets = append(secrets, string(r.RequestID.Bytes()))
			if r.Kind == "CreateDelegationToken" {
				secrets = append(secrets, string(r.Body))
			}
		}
		if img.NumScramCredentials() != 1 || img.NumTokens() != 1 || len(secrets) < 8 {
			t.Fatalf("the secrets are only %q", secrets)
		}
		check := func(what string, sent []byte, public string, private bool) {
			if !bytes.Contains(sent, []byte(public)) {
				t.Errorf("%s lacks %q", what, public)
			}
			for _, secret := range secrets {
				if bytes.Contains(sent, []byte(secret)) != private {
					t.Errorf("%s: contains %q is %t", what, secret, !private)
				}
			}
		}
		entries := &controllerv1.FollowRequest{Lineage: start.Lineage().ID.Proto(), NextMetadataOffset: start.NextOffset()}
		for public, position := range map[string]*controllerv1.FollowRequest{"User:CN=alice": {}, "visible-user": entries} {
			check("Follow", q.wireBytes(admin, controllerv1.MetadataService_Follow_FullMethodName, position), public, true)
			check("FollowPublic", q.wireBytes(alice, controllerv1.MetadataService_FollowPublic_FullMethodName,
				&controllerv1.FollowPublicRequest{Position: position}), public, false)
		}
		q.allow("carol", authorizer.Describe, authorizer.Cluster())
		next := q.Active().Image().NextOffset()
		for _, from := range []int64{0, img.NextOffset()} { // the secrets are in the entries, and then in the snapshot
			sent := q.wireBytes(alice, quorumv1.HistoryService_ReplayPublic_FullMethodName,
				&quorumv1.ReplayPublicRequest{From: from, Next: next})
			check("ReplayPublic", sent, "User:CN=carol", false)
		}
	})
}

func TestPublicStreamsCannotBlockBrokers(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		q.allow("alice", authorizer.Describe, authorizer.Cluster())
		alice := controllerv1.NewMetadataServiceClient(q.connect(q.as(pki.Client("alice"))))
		for i := range 17 {
			stream, err := alice.FollowPublic(t.Context(), &controllerv1.FollowPublicRequest{})
			q.want(err, "")
			if _, err = stream.Recv(); (status.Code(err) != codes.OK) != (i == 16) {
				t.Fatalf("stream %d: %v", i, err)
			}
		}
		if sent := q.wireBytes(q.connect(q.as(pki.Client("admin"))),
			controllerv1.MetadataService_Follow_FullMethodName, &controllerv1.FollowRequest{}); len(sent) == 0 {
			t.Error("Follow sends nothing while the public streams are at their limit")
		}
	})
}
