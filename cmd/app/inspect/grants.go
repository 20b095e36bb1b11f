package inspect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Grants is the part of the metadata that controls access.
// From a full image it has secrets, so show only [Grants.Review].
type Grants struct {
	Credentials []fsm.ScramCredential
	Tokens      []*fsm.Token
	ACLs        []fsm.ACL
	Denials     []fsm.Denial
}

// GrantsOf returns the grants that exist in both images, and all denied certificates. It compares two images,
// because a list of events can have gaps.
func GrantsOf(now, then *fsm.Image) Grants {
	g := Grants{Denials: slices.Collect(now.Denials())}
	for a := range now.ACLs() {
		if _, ok := then.ACL(a.ID); ok {
			g.ACLs = append(g.ACLs, a)
		}
	}
	for c := range now.ScramCredentials() {
		if old, ok := then.ScramCredential(c.ScramID); ok && old == c {
			g.Credentials = append(g.Credentials, c)
		}
	}
	for t := range now.Tokens() {
		if _, ok := then.Token(t.ID); ok {
			g.Tokens = append(g.Tokens, t)
		}
	}
	return g
}

// Grant is a credential, a token, an ACL or a denied certificate, with the request that created it.
type Grant struct {
	Kind string `json:"kind"`
	Item string `json:"item"`
	Origin
}

// Review returns each grant with its origin.
func (g Grants) Review(o Origins) []Grant {
	list := []Grant{}
	for _, c := range g.Credentials {
		list = append(list, Grant{"credential", c.ScramID.String(), o.Of(c)})
	}
	for _, t := range g.Tokens {
		list = append(list, Grant{"token", t.String(), o.Of(t)})
	}
	for _, a := range g.ACLs {
		list = append(list, Grant{"acl", a.String(), o.Of(a)})
	}
	for _, d := range g.Denials {
		list = append(list, Grant{"denial", d.String(), o.Of(d)})
	}
	return list
}

// Origin is the request that created a grant.
type Origin struct {
	// Created is a time, or "unknown".
	Created       string `json:"created"`
	Principal     string `json:"principal"`
	ClientAddress string `json:"client_address"`
	// Offset is the last metadata offset of the request. It is 0 if the origin is unknown.
	Offset int64 `json:"-"`
}

// originsMax makes [Cluster.ReadOrigins] start again, and so forget the grants that have left the history.
const originsMax = 2 * fsm.MaxACLs

// Origins is what a part of the history says about grants. It is constant. The zero value has seen nothing.
type Origins struct {
	// created is keyed by the kind and the subject of a change.
	created map[[2]string]Origin
	// No change is missing from completeFrom until next.
	completeFrom, next int64
}

// Of returns the origin of an element of [Grants]. That of a credential is unknown if later changes are missing,
// because one of them may have replaced the password.
func (o Origins) Of(grant any) Origin {
	var found Origin
	switch g := grant.(type) {
	case fsm.ScramCredential:
		if set := o.created[[2]string{"credential", g.ScramID.String()}]; set.Offset >= o.completeFrom {
			found = set
		}
	case *fsm.Token:
		found = o.created[[2]string{"token", g.ID}]
	case fsm.ACL:
		found = o.created[[2]string{"acl", g.ID.String()}]
	case fsm.Denial:
		found = o.created[[2]string{"denial", g.Name}]
	}
	if found.Created == "" {
		found.Created = "unknown"
	}
	return found
}

// ReadOrigins returns a copy of known with the newer part of the history added. It needs Describe on the cluster.
func (c *Cluster) ReadOrigins(ctx context.Context, known Origins) (Origins, error) {
	req := &quorumv1.HistoryRequest{Security: true}
	if known.next > 0 {
		req.From = &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: known.next - 1}}
	}
	history, err := c.Events(ctx, req)
	if err != nil {
		return known, err
	}
	if known.next > 0 && (history.end.GetNextMetadataOffset() < known.next || len(known.created) > originsMax) {
		return c.ReadOrigins(ctx, Origins{})
	}
	return known.with(history), nil
}

func (o Origins) with(history Events) Origins {
	if from := history.end.GetFromMetadataOffset(); from > o.next || history.end.GetLeftOut() > 0 {
		o.completeFrom = max(o.completeFrom, from)
		if len(history.List) > 0 {
			o.completeFrom = max(o.completeFrom, history.List[0].GetMetadataOffset())
		}
	}
	for _, gap := range history.Gaps {
		o.completeFrom = max(o.completeFrom, gap.GetNext())
	}
	if o.next = history.end.GetNextMetadataOffset(); len(history.List) == 0 {
		return o
	}
	created := map[[2]string]Origin{}
	maps.Copy(created, o.created)
	for _, e := range history.List {
		for _, c := range e.GetChanges() {
			if c.GetBefore() == "" {
				created[[2]string{c.GetKind(), c.GetSubject()}] = Origin{
					TimeText(e.GetTimeMs()), e.GetCause().GetPrincipal(),
					e.GetCause().GetClientAddress(), e.GetNextMetadataOffset() - 1,
				}
			}
		}
		if e.GetChangesLeftOut() > 0 {
			o.completeFrom = max(o.completeFrom, e.GetMetadataOffset())
		}
	}
	o.created = created
	return o
}

// Users returns the SCRAM credentials without salts and keys. It needs Describe on the cluster.
func (c *Cluster) Users(ctx context.Context) (list []fsm.ScramCredential, _ error) {
	if err := c.Identify(ctx); err != nil {
		return nil, err
	}
	resp, err := c.quorum.ListScramCredentials(ctx, &controllerv1.ListScramCredentialsRequest{})
	if err != nil {
		return nil, advice.QuorumError("list SCRAM credentials", err)
	}
	for _, u := range resp.GetCredentials() {
		list = append(list, fsm.ScramCredential{ScramID: fsm.ScramID{User: u.GetName(), Mechanism: fsm.ScramMechanism(u.GetMechanism())}, Iterations: u.GetIterations()})
	}
	return list, nil
}

// Tokens returns the delegation tokens that the caller may describe, without their HMACs. img may be nil.
func (c *Cluster) Tokens(ctx context.Context, img *fsm.Image) (list []*fsm.Token, _ error) {
	anonymous := false
	_, err := c.WithAdminAt(ctx, img, func(ctx context.Context, a *Admin) error {
		resp, err := kmsg.NewPtrDescribeDelegationTokenRequest().RequestWith(ctx, a.Kafka)
		if err != nil {
			return err
		}
		for _, d := range resp.TokenDetails {
			list = append(list, tokenOf(d))
		}
		err = kerr.ErrorForCode(resp.ErrorCode)
		anonymous = errors.Is(err, kerr.DelegationTokenRequestNotAllowed) && c.quorumErr == nil
		if anonymous || errors.Is(err, kerr.DelegationTokenAuthDisabled) {
			return nil
		}
		return err
	})
	if !anonymous {
		return list, err
	}
	// brokers answer only after a login
	resp, err := c.quorum.ListDelegationTokens(ctx, &controllerv1.ListDelegationTokensRequest{})
	if err != nil && client.CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_AUTH_DISABLED {
		return nil, advice.QuorumError("list delegation tokens", err)
	}
	for _, t := range resp.GetTokens() {
		list = append(list, &fsm.Token{
			ID: t.GetTokenId(), Owner: t.GetOwner(), Requester: t.GetRequester(), Renewers: t.GetRenewers(),
			IssueTimeMs: t.GetIssueTimeMs(), ExpiryTimeMs: t.GetExpiryTimeMs(), MaxTimeMs: t.GetMaxTimeMs(),
		})
	}
	return list, nil
}

func tokenOf(d kmsg.DescribeDelegationTokenResponseTokenDetail) *fsm.Token {
	t := &fsm.Token{
		ID: d.TokenID, Owner: d.PrincipalType + ":" + d.PrincipalName,
		Requester:   d.TokenRequesterPrincipalType + ":" + d.TokenRequesterPrincipalName,
		IssueTimeMs: d.IssueTimestamp, ExpiryTimeMs: d.ExpiryTimestamp, MaxTimeMs: d.MaxTimestamp,
	}
	for _, r := range d.Renewers {
		t.Renewers = append(t.Renewers, fmt.Sprint(r.PrincipalType, ":", r.PrincipalName))
	}
	return t
}
