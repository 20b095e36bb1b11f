package controller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func tokenWorld(t *testing.T, records ...*metadatav1.Record) *world {
	w := newWorld(t)
	w.env.Defaults.Tokens = TokenDefaults{SecretKey: "k"}
	if len(records) == 0 {
		return w
	}
	var err error
	w.img, _, err = fsm.FoldBatches(w.img, []*metadatav1.Batch{{TimeMs: w.env.Now.UnixMilli(), Records: records}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestTokenCredentialsAreStoredAndNeverShown(t *testing.T) {
	w := tokenWorld(t)
	created := CreateDelegationToken(w.img, w.env, &controllerv1.CreateDelegationTokenRequest{})
	commit(w, created, nil)
	id := created.Reply.GetToken().GetTokenId()
	commit(w,
		RenewDelegationToken(w.img, w.env, &controllerv1.RenewDelegationTokenRequest{TokenId: id, RenewPeriodMs: 5}), nil)
	token, _ := w.img.Token(id)
	if len(token.Credentials) != 2 {
		t.Errorf("%d credentials, want 2", len(token.Credentials))
	}
	shown := fmt.Sprint(
		created.Reply, fsm.Redacted(tokenRecord(token.Record())), ListDelegationTokens(w.img,
			w.env, &controllerv1.ListDelegationTokensRequest{}).Reply,
		WithDryRun(CreateDelegationToken)(w.img, w.env, &controllerv1.CreateDelegationTokenRequest{ValidateOnly: true}).Reply,
	)
	if strings.Contains(shown, "server_key") {
		t.Errorf("keys are visible in %s", shown)
	}
}

func TestOneUserCannotFillTheMetadataWithTokens(t *testing.T) {
	var records []*metadatav1.Record
	for i := range maxTokensPerRequester {
		records = append(records,
			tokenRecord(&metadatav1.DelegationToken{TokenId: fmt.Sprint(i), Owner: "User:a", Requester: "User:greedy"}))
	}
	w := tokenWorld(t, records...)
	for _, c := range []struct {
		requester, renewer string
		refused            bool
	}{{"User:greedy", "b", true}, {"User:a", "b", false}, {"User:a", strings.Repeat("b", maxTokenNameBytes), true}} {
		w.env.Cause = &metadatav1.Cause{Principal: c.requester}
		d := CreateDelegationToken(w.img, w.env,
			&controllerv1.CreateDelegationTokenRequest{Renewers: []string{"User:" + c.renewer}})
		if (d.Refused != nil) != c.refused {
			t.Errorf("%s: got %v", c.requester, d.Refused)
		}
	}
}
