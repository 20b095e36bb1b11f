package client_test

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/rpc/rpctest"
)

// asking returns a request context for the given principal.
func asking(id byte, principal string) *controllerv1.RequestContext {
	return &controllerv1.RequestContext{RequestId: fsm.UUID{id}.Bytes(), Cause: &metadatav1.Cause{Principal: principal}}
}

// The response has the token's HMAC, also after a retry on another controller. The metadata never has it.
func TestTokenHMACIsNotInTheMetadata(t *testing.T) {
	defaults := controller.KafkaDefaults()
	defaults.Tokens.SecretKey = "secret"
	bubble(t, rpctest.Options{Defaults: &defaults}, func(t *testing.T, q *rpctest.Quorum, c *client.Client) {
		q.Lead(0)
		ctx := within(t, time.Minute)
		req := &controllerv1.CreateDelegationTokenRequest{Context: asking(1, "User:ann"), Renewers: []string{"User:bob"}}
		made, err := c.CreateDelegationToken(ctx, req)
		if err != nil {
			t.Fatal(err)
		}
		want := controller.TokenHMAC("secret", made.GetToken().GetTokenId())
		if !bytes.Equal(made.GetHmac(), want) {
			t.Errorf("HMAC %x, want %x", made.GetHmac(), want)
		}
		q.Lead(1)
		again, err := c.CreateDelegationToken(ctx, req)
		if err != nil || !proto.Equal(again, made) {
			t.Errorf("a repetition is answered %v %v, want %v", again, err, made)
		}
		stolen, err := c.CreateDelegationToken(ctx,
			&controllerv1.CreateDelegationTokenRequest{Context: asking(1, "User:eve"), Renewers: []string{"User:bob"}})
		if client.CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_OWNER_MISMATCH {
			t.Errorf("another user with the request id of ann got %v, %v", stolen, err)
		}
		if _, err := c.RenewDelegationToken(ctx,
			&controllerv1.RenewDelegationTokenRequest{Context: asking(2, "User:bob"), Hmac: want}); err != nil {
			t.Error(err)
		}
		if _, err := c.RenewDelegationToken(ctx, &controllerv1.RenewDelegationTokenRequest{Context: asking(3,
			"User:eve"), Hmac: want}); client.CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_OWNER_MISMATCH {
			t.Error(err)
		}
		listed, err := c.ListDelegationTokens(ctx, &controllerv1.ListDelegationTokensRequest{})
		if err != nil || len(listed.GetTokens()) != 1 {
			t.Errorf("%v %v", listed, err)
		}
		var snapshot bytes.Buffer
		if err := fsm.WriteSnapshot(q.Leader().Image(), &snapshot); err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(snapshot.Bytes(), want) {
			t.Error("the HMAC is in the metadata")
		}
		if _, err := c.ExpireDelegationToken(ctx,
			&controllerv1.ExpireDelegationTokenRequest{
				Context: asking(4, "User:ann"), Hmac: want, ExpiryPeriodMs: -1,
			}); err != nil {
			t.Error(err)
		}
		if q.Leader().Image().NumTokens() != 0 {
			t.Error("the token is still there")
		}
	})
}

// A periodic task of the active controller removes expired tokens.
func TestExpiredTokensAreForgotten(t *testing.T) {
	defaults := controller.KafkaDefaults()
	defaults.Tokens = controller.TokenDefaults{SecretKey: "secret", MaxLifetime: time.Minute}
	bubble(t, rpctest.Options{Defaults: &defaults}, func(t *testing.T, q *rpctest.Quorum, c *client.Client) {
		q.Lead(0)
		if _, err := c.CreateDelegationToken(within(t, time.Minute),
			&controllerv1.CreateDelegationTokenRequest{Context: asking(1, "User:ann")}); err != nil {
			t.Fatal(err)
		}
		q.Lead(1)
		time.Sleep(30 * time.Minute)
		if q.Leader().Image().NumTokens() != 1 {
			t.Error("the token is gone before it was looked for")
		}
		time.Sleep(31 * time.Minute)
		if q.Leader().Image().NumTokens() != 0 {
			t.Error("the token is still there")
		}
	})
}

// A retry with the same request id uses no quota. A new controller starts with a full bucket.
func TestQuotaIsChargedOnce(t *testing.T) {
	bubble(t, rpctest.Options{}, func(t *testing.T, q *rpctest.Quorum, c *client.Client) {
		q.Lead(0)
		ctx := within(t, time.Minute)
		b := register(t, c, 1)
		b.unfence(t, c)
		rate := 1.0
		if _, err := c.AlterClientQuotas(ctx, &controllerv1.AlterClientQuotasRequest{Context: asking(1, "User:op"),
			Entries: []*controllerv1.AlterQuotas{{
				Entity: []*metadatav1.QuotaEntity{
					{Type: "client-id", Name: proto.String("app")},
				}, Changes: []*controllerv1.QuotaChange{{Key: "controller_mutation_rate", Value: &rate}},
			}}}); err != nil {
			t.Fatal(err)
		}
		create := func(id byte, name string, partitions int32) *controllerv1.CreateTopicResult {
			t.Helper()
			who := asking(id, "User:ann")
			who.ClientId = "app"
			resp, err := c.CreateTopics(ctx, &controllerv1.CreateTopicsRequest{Context: who,
				Topics: []*controllerv1.CreatableTopic{
					{Name: name, NumPartitions: partitions, ReplicationFactor: 1},
				}})
			if err != nil {
				t.Fatal(err)
			}
			return resp.GetTopics()[0]
		}
		for range 3 {
			if r := create(2, "a", 10); r.GetError() != nil {
				t.Fatal(r)
			}
		}
		if r := create(3, "b", 5); r.GetError() != nil { // allowed, because 1 of the bucket's 11 tokens is left
			t.Fatal(r)
		}
		if r := create(4, "c", 1); r.GetError().GetCode() != controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED {
			t.Fatal(r)
		}
		q.Lead(1)
		if r := create(5, "c", 1); r.GetError() != nil {
			t.Error(r)
		}
	})
}
