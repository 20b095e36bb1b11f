package controller

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// withACLs is a world with n entries.
func withACLs(t *testing.T, n int) *world {
	w := newWorld(t)
	for n > 0 {
		req := &controllerv1.CreateAclsRequest{}
		for range min(n, 2500) {
			n--
			req.Entries = append(req.Entries, &metadatav1.AccessControlEntry{
				ResourceType: 2, ResourceName: fmt.Sprint("t", n), PatternType: 3,
				Principal: "User:a", Host: "*", Operation: 3, Permission: 3,
			})
		}
		commit(w, WithDryRun(CreateAcls)(w.img, w.env, req), nil)
	}
	return w
}

// One request can delete 10,000 entries. If it matches 10,001, it deletes none (T84).
func TestTooManyACLDeletionsFailWhole(t *testing.T) {
	everything := &controllerv1.DeleteAclsRequest{Filters: []*controllerv1.AclFilter{
		{ResourceType: 3, PatternType: 1, Operation: 1, Permission: 1}, // matches nothing, and is refused with the rest
		{ResourceType: 1, PatternType: 1, Operation: 1, Permission: 1},
	}}
	w := withACLs(t, 10_001)
	d := DeleteAcls(w.img, w.env, everything)
	if d.Refused == nil || d.Refused.Code != controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST ||
		len(d.Batches) != 0 || d.Reply != nil {
		t.Fatalf("10,001 entries: %v, %d batches", d.Refused, len(d.Batches))
	}
	one := proto.CloneOf(everything)
	one.Filters[1].ResourceName = proto.String("t7")
	commit(w, DeleteAcls(w.img, w.env, one), nil)
	if w.img.NumACLs() != 10_000 {
		t.Fatalf("%d entries", w.img.NumACLs())
	}
	d = DeleteAcls(w.img, w.env, everything)
	if d.Refused != nil || len(d.Reply.GetResults()[1].GetEntries()) != 10_000 {
		t.Fatalf("10,000 entries: %v", d.Refused)
	}
	commit(w, d, nil)
	if w.img.NumACLs() != 0 {
		t.Errorf("%d entries are left", w.img.NumACLs())
	}
}

// TestScramKeysAreThoseOfTheRFC computes the keys of the example in RFC 7677.
func TestScramKeysAreThoseOfTheRFC(t *testing.T) {
	salt, err := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	if err != nil {
		t.Fatal(err)
	}
	salted, err := pbkdf2.Key(sha256.New, "pencil", salt, 4096, 32)
	if err != nil {
		t.Fatal(err)
	}
	stored, server := scramKeys(fsm.ScramSHA256, salted)
	for _, key := range []struct {
		is   []byte
		want string
	}{{stored, "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY="}, {server, "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="}} {
		if got := base64.StdEncoding.EncodeToString(key.is); got != key.want {
			t.Errorf("got %s, want %s", got, key.want)
		}
	}
}

// Requests beyond the image's limits are refused before they reach the fold (I20).
func TestSecurityHasBounds(t *testing.T) {
	for what, limit := range map[string]int{"acls": fsm.MaxACLs, "tokens": fsm.MaxTokens} {
		if r := refuseFull(what, limit, limit); r != nil {
			t.Errorf("%d %s: %v", limit, what, r)
		}
		if r := refuseFull(what, limit+1, limit); r == nil || r.Code != controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION {
			t.Errorf("%d %s: %v", limit+1, what, r)
		}
	}
	w := newWorld(t)
	long := string(make([]byte, fsm.MaxNameBytes+1))
	commit(w, CreateAcls(w.img, w.env, &controllerv1.CreateAclsRequest{Entries: []*metadatav1.AccessControlEntry{
		{ResourceType: 2, ResourceName: long, PatternType: 3, Principal: "User:a", Host: "*", Operation: 3, Permission: 3},
		{ResourceType: 2, ResourceName: "t", PatternType: 3, Principal: "User:" +
			long, Host: "*", Operation: 3, Permission: 3},
	}}), nil)
	commit(w, AlterScramCredentials(w.img,
		w.env, &controllerv1.AlterScramCredentialsRequest{Upsertions: []*controllerv1.ScramUpsertion{
			{Name: long, Mechanism: 1, Iterations: 4096, Salt: []byte("s"), SaltedPassword: []byte("p")},
			{Name: "ann", Mechanism: 1, Iterations: 4096, Salt: []byte(long), SaltedPassword: []byte("p")},
		}}), nil)
	w.env.Defaults.Tokens.SecretKey = "k"
	commit(w, CreateDelegationToken(w.img, w.env,
		&controllerv1.CreateDelegationTokenRequest{Renewers: make([]string, fsm.MaxRenewers+1)}), nil)
	if w.img.NumACLs()+w.img.NumScramCredentials()+w.img.NumTokens() != 0 {
		t.Error("something too long was kept")
	}
}

// One run removes 1,000 tokens and reports that more remain.
func TestExpiredTokensGoInBoundedBatches(t *testing.T) {
	w := newWorld(t)
	w.env.Defaults.Tokens = TokenDefaults{SecretKey: "k", MaxLifetime: time.Hour}
	d := CreateDelegationToken(w.img, w.env, &controllerv1.CreateDelegationTokenRequest{})
	batch := d.Batches[0]
	for i := range maxTokensPerRun { // copies, because each new token derives two keys
		r := proto.CloneOf(batch.Records[0])
		token := r.GetDelegationToken()
		token.TokenId = fmt.Sprint("copy-", i)
		for _, c := range token.GetCredentials() {
			c.Name = token.GetTokenId()
		}
		batch.Records = append(batch.Records, r)
	}
	commit(w, d, nil)
	w.env.Now = w.env.Now.Add(2 * time.Hour)
	for _, want := range []struct {
		more bool
		left int
	}{{true, 1}, {false, 0}, {false, 0}} {
		d := RemoveExpiredTokens(w.img, w.env)
		commit(w, d, nil)
		if d.Reply != want.more || w.img.NumTokens() != want.left {
			t.Errorf("more %t with %d left, want %+v", d.Reply, w.img.NumTokens(), want)
		}
	}
}

// At the limit, each new client id evicts only the oldest bucket (I20).
func TestQuotaBucketsAreBounded(t *testing.T) {
	q := NewMutationQuotas()
	start := time.Unix(0, 0)
	for i := range maxMutationBuckets + 5 {
		q.store(fsm.QuotaEntity{ClientID: fsm.QuotaPart{Given: true, Name: fmt.Sprint(i)}},
			mutationBucket{credits: -1, at: start.Add(time.Duration(i))})
	}
	if len(q.buckets) != maxMutationBuckets {
		t.Fatalf("%d buckets", len(q.buckets))
	}
	for i, want := range map[int]bool{4: false, 5: true, maxMutationBuckets + 4: true} {
		if _, has := q.buckets[fsm.QuotaEntity{ClientID: fsm.QuotaPart{Given: true, Name: fmt.Sprint(i)}}]; has != want {
			t.Errorf("bucket %d: kept %t", i, has)
		}
	}
	if m := (&mutationMeter{rate: 1e-300, bucket: mutationBucket{credits: -1}}); m.untilPaid() != maxThrottle {
		t.Errorf("a tiny quota asks for a wait of %v", m.untilPaid())
	}
}

// securityRequests lists the RPCs of SecurityService for TestEveryMutationIsRefusedUntilConfirmed.
func securityRequests() map[string]func(*fsm.Image, *Env) *Refusal {
	return map[string]func(*fsm.Image, *Env) *Refusal{
		"CreateAcls":            refusedWhile(CreateAcls, &controllerv1.CreateAclsRequest{}),
		"DeleteAcls":            refusedWhile(DeleteAcls, &controllerv1.DeleteAclsRequest{}),
		"ListAcls":              refusedWhile(ListAcls, &controllerv1.ListAclsRequest{}),
		"AlterScramCredentials": refusedWhile(AlterScramCredentials, &controllerv1.AlterScramCredentialsRequest{}),
		"ListScramCredentials":  refusedWhile(ListScramCredentials, &controllerv1.ListScramCredentialsRequest{}),
		"CreateDelegationToken": refusedWhile(CreateDelegationToken, &controllerv1.CreateDelegationTokenRequest{}),
		"RenewDelegationToken":  refusedWhile(RenewDelegationToken, &controllerv1.RenewDelegationTokenRequest{}),
		"ExpireDelegationToken": refusedWhile(ExpireDelegationToken, &controllerv1.ExpireDelegationTokenRequest{}),
		"ListDelegationTokens":  refusedWhile(ListDelegationTokens, &controllerv1.ListDelegationTokensRequest{}),
	}
}
