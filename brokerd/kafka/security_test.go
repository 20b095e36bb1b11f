package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func (f *fakeAdmin) AlterScramCredentials(
	_ context.Context, req *controllerv1.AlterScramCredentialsRequest,
) (*controllerv1.AlterScramCredentialsResponse, error) {
	return recordCall[*controllerv1.AlterScramCredentialsResponse](f, req)
}

func (f *fakeAdmin) CreateDelegationToken(
	_ context.Context, req *controllerv1.CreateDelegationTokenRequest,
) (*controllerv1.CreateDelegationTokenResponse, error) {
	return recordCall[*controllerv1.CreateDelegationTokenResponse](f, req)
}

func (f *fakeAdmin) RenewDelegationToken(
	_ context.Context, req *controllerv1.RenewDelegationTokenRequest,
) (*controllerv1.RenewDelegationTokenResponse, error) {
	return recordCall[*controllerv1.RenewDelegationTokenResponse](f, req)
}

func (f *fakeAdmin) ExpireDelegationToken(
	_ context.Context, req *controllerv1.ExpireDelegationTokenRequest,
) (*controllerv1.ExpireDelegationTokenResponse, error) {
	return recordCall[*controllerv1.ExpireDelegationTokenResponse](f, req)
}

func (f *fakeAdmin) ListDelegationTokens(
	_ context.Context, req *controllerv1.ListDelegationTokensRequest,
) (*controllerv1.ListDelegationTokensResponse, error) {
	return recordCall[*controllerv1.ListDelegationTokensResponse](f, req)
}

// ACL and token requests must fail as they do in Kafka without an authorizer and without authentication.
func TestUnenforcedSecurityAPIsReturnErrors(t *testing.T) {
	ts := newTestServer(t, nil)
	eachVersion(t, describeACLsAPI.served, func(t *testing.T, version int16) {
		describe := kmsg.NewPtrDescribeACLsRequest()
		create := kmsg.NewPtrCreateACLsRequest()
		create.Creations = append(create.Creations, kmsg.NewCreateACLsRequestCreation(), kmsg.NewCreateACLsRequestCreation())
		remove := kmsg.NewPtrDeleteACLsRequest()
		remove.Filters = append(remove.Filters, kmsg.NewDeleteACLsRequestFilter())
		codes := []int16{ask[*kmsg.DescribeACLsResponse](t, ts, describe, version).ErrorCode}
		for _, r := range ask[*kmsg.CreateACLsResponse](t, ts, create, version).Results {
			codes = append(codes, r.ErrorCode)
		}
		for _, r := range ask[*kmsg.DeleteACLsResponse](t, ts, remove, version).Results {
			codes = append(codes, r.ErrorCode)
		}
		if disabled := kerr.SecurityDisabled.Code; !slices.Equal(codes, []int16{disabled, disabled, disabled, disabled}) {
			t.Errorf("codes %v", codes)
		}
	})
	eachVersion(t, createTokenAPI.served, func(t *testing.T, version int16) {
		if got := ask[*kmsg.CreateDelegationTokenResponse](t, ts, kmsg.NewPtrCreateDelegationTokenRequest(),
			version); got.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code || got.PrincipalName != "ANONYMOUS" {
			t.Errorf("%+v", got)
		}
		if got := ask[*kmsg.DescribeDelegationTokenResponse](t, ts, kmsg.NewPtrDescribeDelegationTokenRequest(),
			version); got.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code {
			t.Errorf("%+v", got)
		}
	})
	eachVersion(t, renewTokenAPI.served, func(t *testing.T, version int16) {
		renewed := ask[*kmsg.RenewDelegationTokenResponse](t, ts, kmsg.NewPtrRenewDelegationTokenRequest(), version)
		ended := ask[*kmsg.ExpireDelegationTokenResponse](t, ts, kmsg.NewPtrExpireDelegationTokenRequest(), version)
		if not := kerr.DelegationTokenRequestNotAllowed.Code; renewed.ErrorCode != not || ended.ErrorCode != not {
			t.Errorf("%+v %+v", renewed, ended)
		}
	})
	if ts.controller.asked != nil {
		t.Errorf("the controller was asked %v", ts.controller.asked)
	}
}

// withScrams is an image in which ann has both mechanisms and bob one.
func withScrams(t *testing.T, img *fsm.Image) *fsm.Image {
	t.Helper()
	var records []*metadatav1.Record
	for _, c := range []struct {
		user      string
		mechanism int32
	}{{"ann", 1}, {"ann", 2}, {"bob", 1}} {
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
			Name: c.user, Mechanism: c.mechanism, Iterations: 4096 * c.mechanism,
			Salt: []byte("salt"), StoredKey: []byte("stored"), ServerKey: []byte("server"),
		}}})
	}
	img, _, err := fsm.FoldBatches(img, []*metadatav1.Batch{{Records: records}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// The response must not contain secrets.
func TestScramCredentialsAreDescribed(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.setImage(withScrams(t, ts.image()))
	describe := func(users ...string) string {
		t.Helper()
		req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
		for _, name := range users {
			u := kmsg.NewDescribeUserSCRAMCredentialsRequestUser()
			u.Name = name
			req.Users = append(req.Users, u)
		}
		var lines []string
		for _, r := range ask[*kmsg.DescribeUserSCRAMCredentialsResponse](t, ts, req, 0).Results {
			lines = append(lines, fmt.Sprint(r.User, " ", r.ErrorCode))
			for _, c := range r.CredentialInfos {
				lines[len(lines)-1] += fmt.Sprintf(" %d/%d", c.Mechanism, c.Iterations)
			}
		}
		return strings.Join(lines, ", ")
	}
	for _, c := range []struct {
		users []string
		want  string
	}{
		{nil, "ann 0 1/4096 2/8192, bob 0 1/4096"},
		{[]string{"bob", "unknown"}, "bob 0 1/4096, unknown 91"},
		{[]string{"ann", "bob", "ann"}, "bob 0 1/4096, ann 92"},
	} {
		if got := describe(c.users...); got != c.want {
			t.Errorf("%v: %s, want %s", c.users, got, c.want)
		}
	}
}

// If the controller is unreachable, each user gets exactly one error.
func TestScramCredentialsAreAltered(t *testing.T) {
	ts := newTestServer(t, nil)
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = "ann", 2, 8192, []byte("s"), []byte("p")
	d := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
	d.Name, d.Mechanism = "bob", 1
	req.Upsertions, req.Deletions = append(req.Upsertions, u), append(req.Deletions, d, d)
	ts.controller.reply = &controllerv1.AlterScramCredentialsResponse{Results: []*controllerv1.ScramResult{
		{Name: "ann"}, {Name: "bob", Error: &controllerv1.Error{
			Code: controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_RESOURCE, Message: "twice",
		}},
	}}
	resp := ask[*kmsg.AlterUserSCRAMCredentialsResponse](t, ts, req, 0)
	if r := resp.Results; len(r) != 2 || r[0].ErrorCode != 0 || r[0].ErrorMessage != nil ||
		r[1].ErrorCode != kerr.DuplicateResource.Code || r[1].User != "bob" {
		t.Errorf("%+v", r)
	}
	asked := ts.controller.asked.(*controllerv1.AlterScramCredentialsRequest)
	got := asked.GetUpsertions()[0]
	if len(asked.GetDeletions()) != 2 || got.GetName() != "ann" || got.GetMechanism() != 2 ||
		got.GetIterations() != 8192 || string(got.GetSalt()) != "s" || string(got.GetSaltedPassword()) != "p" {
		t.Errorf("asked %v", asked)
	}
	ts.controller.err = context.DeadlineExceeded
	resp = ask[*kmsg.AlterUserSCRAMCredentialsResponse](t, ts, req, 0)
	if r := resp.Results; len(r) != 2 || r[0].User != "bob" ||
		r[1].User != "ann" || r[0].ErrorCode != kerr.RequestTimedOut.Code {
		t.Errorf("%+v", r)
	}
}

// Old request versions are forwarded as lenient, because their clients do not understand a quota error.
func TestQuotasAreStrictFromKafkasVersionsOn(t *testing.T) {
	ts := newTestServer(t, nil)
	var rc *controllerv1.RequestContext
	ts.controller.create = func(_ context.Context, req *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
		rc = req.GetContext()
		return &controllerv1.CreateTopicsResponse{ThrottleMs: 3}, nil
	}
	ts.controller.remove = func(_ context.Context, req *controllerv1.DeleteTopicsRequest) (*controllerv1.DeleteTopicsResponse, error) {
		rc = req.GetContext()
		return &controllerv1.DeleteTopicsResponse{ThrottleMs: 3}, nil
	}
	ts.controller.reply = &controllerv1.CreatePartitionsResponse{ThrottleMs: 3}
	check := func(t *testing.T, version, strictSince int16, resp kmsg.Response) {
		t.Helper()
		if rc.GetClientId() != "tester" || rc.GetLenient() != (version < strictSince) {
			t.Errorf("asked as %v", rc)
		}
		ms, _ := resp.(kmsg.ThrottleResponse).Throttle()
		if ms != 3 && version > 1 { // the oldest versions have no field for it
			t.Errorf("throttle %d ms", ms)
		}
	}
	eachVersion(t, createTopicsAPI.served, func(t *testing.T, version int16) {
		check(t, version, 6, ask[*kmsg.CreateTopicsResponse](t, ts, createRequest("t"), version))
	})
	eachVersion(t, deleteTopicsAPI.served, func(t *testing.T, version int16) {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.TopicNames = []string{"t"}
		req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: kmsg.StringPtr("t")}}
		check(t, version, 5, ask[*kmsg.DeleteTopicsResponse](t, ts, req, version))
	})
	eachVersion(t, createPartitionsAPI.served, func(t *testing.T, version int16) {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 5}}
		resp := ask[*kmsg.CreatePartitionsResponse](t, ts, req, version)
		rc = ts.controller.asked.(*controllerv1.CreatePartitionsRequest).GetContext()
		check(t, version, 3, resp)
	})
}

// The response is sent immediately, and the next request is delayed.
func TestAThrottledConnectionIsMuted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const throttle = 150 * time.Millisecond
		ts := newTestServer(t, nil)
		ts.controller.create = func(context.Context, *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
			return &controllerv1.CreateTopicsResponse{ThrottleMs: int32(throttle.Milliseconds())}, nil
		}
		c := ts.conn(t)
		request := func(req kmsg.Request, version int16) {
			t.Helper()
			req.SetVersion(version)
			if _, err := c.Request(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		request(createRequest("t"), 7)
		answered := time.Now()
		request(kmsg.NewPtrApiVersionsRequest(), 0)
		if waited := time.Since(answered); waited < throttle {
			t.Errorf("the next request was answered after %v", waited)
		}
		ts.controller.create = func(context.Context, *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
			return &controllerv1.CreateTopicsResponse{ThrottleMs: 3_600_000}, nil
		}
		request(createRequest("t"), 7)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := ts.Shutdown(ctx); err != nil {
			t.Errorf("a throttled connection delays shutdown: %v", err)
		}
	})
}

func TestAThrottledConnectionHoldsNoBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		ts.controller.create = func(context.Context, *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
			return &controllerv1.CreateTopicsResponse{ThrottleMs: 60_000}, nil
		}
		c := ts.conn(t)
		req := createRequest("t")
		req.Topics[0].Configs = []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "x", Value: kmsg.StringPtr(strings.Repeat("x", 2*wire.FirstChunkBytes))},
		}
		for _, request := range []kmsg.Request{kmsg.NewPtrApiVersionsRequest(), req} {
			request.SetVersion(min(7, request.MaxVersion()))
			if _, err := c.Request(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if held := ts.Stats().InFlightBytes; held != 0 {
			t.Errorf("a throttled connection holds %d bytes", held)
		}
	})
}
