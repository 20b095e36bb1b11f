package controller

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// TokenDefaults is the static configuration of delegation tokens.
type TokenDefaults struct {
	// SecretKey is delegation.token.secret.key. It must be the same on all quorum nodes. If empty, tokens are disabled.
	SecretKey fsm.Secret
	// MaxLifetime is delegation.token.max.lifetime.ms, the limit for renewals. Zero selects one week.
	MaxLifetime time.Duration
	// Expiry is delegation.token.expiry.time.ms: how long a token is valid without renewal. Zero selects one day.
	Expiry time.Duration
}

// Kafka's defaults.
const (
	defaultTokenLifetime = 7 * 24 * time.Hour
	defaultTokenExpiry   = 24 * time.Hour
)

func (d TokenDefaults) lifetimeMs() int64 {
	return orElse(d.MaxLifetime, defaultTokenLifetime).Milliseconds()
}

func (d TokenDefaults) expiryMs() int64 { return orElse(d.Expiry, defaultTokenExpiry).Milliseconds() }

func orElse(d, otherwise time.Duration) time.Duration {
	if d <= 0 {
		return otherwise
	}
	return d
}

// TokenHMAC returns a token's secret, the HMAC-SHA-512 of its id. It is computed on demand and never stored, so
// snapshots and the history do not reveal it.
func TokenHMAC(secret fsm.Secret, tokenID string) []byte {
	mac := hmac.New(sha512.New, []byte(secret))
	mac.Write([]byte(tokenID))
	return mac.Sum(nil)
}

const (
	tokensDisabled = controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_AUTH_DISABLED
	userPrincipal  = "User:"
)

// refuseTokens runs the checks shared by all requests that change tokens.
func refuseTokens(img *fsm.Image, env *Env) *Refusal {
	if refused := refuseUnconfirmed(img); refused != nil {
		return refused
	}
	if env.Defaults.Tokens.SecretKey == "" {
		return refusal(tokensDisabled,
			"delegation tokens need delegation.token.secret.key in the configuration of every quorum node")
	}
	return nil
}

// CreateDelegationToken implements Kafka's CreateDelegationToken (KIP-48). The reply lacks the HMAC, because
// [Idempotent] stores replies in the metadata. Package rpc adds it.
func CreateDelegationToken(img *fsm.Image, env *Env, req *controllerv1.CreateDelegationTokenRequest) Decision[*controllerv1.CreateDelegationTokenResponse] {
	if refused := refuseTokens(img, env); refused != nil {
		return Decision[*controllerv1.CreateDelegationTokenResponse]{Refused: refused}
	}
	requester := env.Cause.GetPrincipal()
	owner := req.GetOwner()
	if owner == "" {
		owner = requester
	}
	for _, principal := range append([]string{owner, requester}, req.GetRenewers()...) {
		if err := checkPrincipalText(principal); err != nil {
			return refuse[*controllerv1.CreateDelegationTokenResponse](err.GetCode(), "%s", err.GetMessage())
		}
	}
	if i := slices.IndexFunc(req.GetRenewers(), func(p string) bool { return !strings.HasPrefix(p, userPrincipal) }); i >= 0 {
		return refuse[*controllerv1.CreateDelegationTokenResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_PRINCIPAL_TYPE,
			"invalid renewer %.60q; expected User:name", req.GetRenewers()[i])
	}
	if n := len(req.GetRenewers()); n > fsm.MaxRenewers {
		return refuse[*controllerv1.CreateDelegationTokenResponse](invalidACL,
			"the token has %d renewers, but the limit is %d", n, fsm.MaxRenewers)
	}
	if refused := refuseFull("delegation tokens", img.NumTokens()+1, fsm.MaxTokens); refused != nil {
		return Decision[*controllerv1.CreateDelegationTokenResponse]{Refused: refused}
	}
	if refused := refuseTokenExcess(img, requester, append([]string{owner}, req.GetRenewers()...)); refused != nil {
		return Decision[*controllerv1.CreateDelegationTokenResponse]{Refused: refused}
	}
	now, lifetime := env.Now.UnixMilli(), env.Defaults.Tokens.lifetimeMs()
	if ms := req.GetMaxLifetimeMs(); ms > 0 {
		lifetime = min(lifetime, ms)
	}
	id := env.newID(func(id fsm.UUID) bool { _, taken := img.Token(id.String()); return taken })
	t := &metadatav1.DelegationToken{
		TokenId: id.String(), Owner: owner, Requester: requester, Renewers: req.GetRenewers(),
		IssueTimeMs: now, ExpiryTimeMs: now + min(lifetime, env.Defaults.Tokens.expiryMs()), MaxTimeMs: now + lifetime,
	}
	stored, err := withCredentials(env.Defaults.Tokens.SecretKey, t)
	if err != nil {
		return refuse[*controllerv1.CreateDelegationTokenResponse](controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
			"%v", err)
	}
	batches, refused := env.oneBatch(img, reason("token_created", "delegation token %s of %s was created", id, owner),
		[]*metadatav1.Record{tokenRecord(stored)})
	if refused != nil {
		return Decision[*controllerv1.CreateDelegationTokenResponse]{Refused: refused}
	}
	return Decision[*controllerv1.CreateDelegationTokenResponse]{Batches: batches, Reply: &controllerv1.CreateDelegationTokenResponse{Token: t}}
}

// Every authenticated user may create tokens. These limits keep one user from filling the metadata (I20).
const (
	maxTokensPerRequester = 10_000
	maxTokenNameBytes     = 8 << 10
)

// refuseTokenExcess checks those limits for a new token. names are its owner and its renewers.
func refuseTokenExcess(img *fsm.Image, requester string, names []string) *Refusal {
	if n := len(strings.Join(names, "")); n > maxTokenNameBytes {
		return refusal(invalidACL, "the names of the token's owner and renewers have %d bytes, but the limit is %d",
			n, maxTokenNameBytes)
	}
	if img.NumTokens() < maxTokensPerRequester {
		return nil
	}
	n := 0
	for t := range img.Tokens() {
		if t.Requester == requester {
			n++
		}
	}
	if n >= maxTokensPerRequester {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"%s has requested %d delegation tokens, which is the limit; expire some of them", requester, n)
	}
	return nil
}

func tokenRecord(t *metadatav1.DelegationToken) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: t}}
}

// namedToken finds a token by id or by HMAC. Kafka clients send the HMAC and must be the owner or a renewer. Operators
// send the id and skip that check.
//
// HMACs are not stored, so the search computes one for each token. hmac.Equal takes constant time, so the response
// time does not reveal how many bytes of a guess were right.
func (e *Env) namedToken(img *fsm.Image, proof []byte, id string) (*fsm.Token, *Refusal) {
	if id != "" {
		if t, ok := img.Token(id); ok {
			return t, nil
		}
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_NOT_FOUND,
			"there is no delegation token %.60q", id)
	}
	for t := range img.Tokens() {
		if !hmac.Equal(TokenHMAC(e.Defaults.Tokens.SecretKey, t.ID), proof) {
			continue
		}
		if who := e.Cause.GetPrincipal(); t.Owner != who && !slices.Contains(t.Renewers, who) {
			return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_OWNER_MISMATCH,
				"%s is neither the owner nor a renewer of the delegation token", who)
		}
		return t, nil
	}
	return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_NOT_FOUND, "no delegation token has this HMAC")
}

// RenewDelegationToken implements Kafka's RenewDelegationToken. It extends a token up to its maximum lifetime.
func RenewDelegationToken(img *fsm.Image, env *Env, req *controllerv1.RenewDelegationTokenRequest) Decision[*controllerv1.RenewDelegationTokenResponse] {
	refused := refuseTokens(img, env)
	if refused != nil {
		return Decision[*controllerv1.RenewDelegationTokenResponse]{Refused: refused}
	}
	t, refused := env.namedToken(img, req.GetHmac(), req.GetTokenId())
	if refused == nil {
		refused = env.refuseExpired(t)
	}
	if refused != nil {
		return Decision[*controllerv1.RenewDelegationTokenResponse]{Refused: refused}
	}
	period := env.Defaults.Tokens.expiryMs()
	if ms := req.GetRenewPeriodMs(); ms > 0 {
		period = min(period, ms)
	}
	batches, expiry, refused := env.expireAt(img, t, period)
	if refused != nil {
		return Decision[*controllerv1.RenewDelegationTokenResponse]{Refused: refused}
	}
	return Decision[*controllerv1.RenewDelegationTokenResponse]{Batches: batches, Reply: &controllerv1.RenewDelegationTokenResponse{ExpiryTimeMs: expiry}}
}

// ExpireDelegationToken implements Kafka's ExpireDelegationToken. A negative period removes the token immediately.
func ExpireDelegationToken(img *fsm.Image, env *Env, req *controllerv1.ExpireDelegationTokenRequest) Decision[*controllerv1.ExpireDelegationTokenResponse] {
	refused := refuseTokens(img, env)
	if refused != nil {
		return Decision[*controllerv1.ExpireDelegationTokenResponse]{Refused: refused}
	}
	t, refused := env.namedToken(img, req.GetHmac(), req.GetTokenId())
	var batches []*metadatav1.Batch
	expiry := env.Now.UnixMilli()
	switch ms := req.GetExpiryPeriodMs(); {
	case refused != nil:
	case ms < 0:
		batches, refused = env.oneBatch(img, reason("token_removed", "delegation token %s of %s was expired by request",
			t.ID, t.Owner), []*metadatav1.Record{removedToken(t.ID)})
	default:
		if refused = env.refuseExpired(t); refused == nil {
			batches, expiry, refused = env.expireAt(img, t, ms)
		}
	}
	if refused != nil {
		return Decision[*controllerv1.ExpireDelegationTokenResponse]{Refused: refused}
	}
	return Decision[*controllerv1.ExpireDelegationTokenResponse]{Batches: batches, Reply: &controllerv1.ExpireDelegationTokenResponse{ExpiryTimeMs: expiry}}
}

func removedToken(id string) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_RemoveDelegationToken{RemoveDelegationToken: &metadatav1.RemoveDelegationToken{TokenId: id}}}
}

// expireAt sets a token to expire after periodMs, or at its maximum time if that is earlier. It compares before it
// adds, because now + periodMs can overflow.
func (e *Env) expireAt(img *fsm.Image, t *fsm.Token, periodMs int64) ([]*metadatav1.Batch, int64, *Refusal) {
	now, expiry := e.Now.UnixMilli(), t.MaxTimeMs
	if periodMs < t.MaxTimeMs-now {
		expiry = now + periodMs
	}
	if expiry == t.ExpiryTimeMs {
		return nil, expiry, nil
	}
	record := t.Record()
	record.ExpiryTimeMs = expiry
	batches, refused := e.oneBatch(img, reason("token_renewed", "delegation token %s of %s now expires at %s",
		t.ID, t.Owner, instant(expiry)), []*metadatav1.Record{tokenRecord(record)})
	return batches, expiry, refused
}

func instant(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func expired(t *fsm.Token, nowMs int64) bool { return t.MaxTimeMs < nowMs || t.ExpiryTimeMs < nowMs }

func (e *Env) refuseExpired(t *fsm.Token) *Refusal {
	if expired(t, e.Now.UnixMilli()) {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_EXPIRED, "delegation token %s expired at %s",
			t.ID, instant(t.ExpiryTimeMs))
	}
	return nil
}

// maxTokensPerRun bounds the work of one RemoveExpiredTokens run (I20).
const maxTokensPerRun = 1_000

// RemoveExpiredTokens is the periodic task that deletes expired tokens. The reply is true if more remain. It does
// nothing while a restore is unconfirmed (I22).
func RemoveExpiredTokens(img *fsm.Image, env *Env) Decision[bool] {
	if !img.Confirmed() {
		return Decision[bool]{}
	}
	now, more := env.Now.UnixMilli(), false
	var records []*metadatav1.Record
	for t := range img.Tokens() {
		if !expired(t, now) {
			continue
		}
		if more = len(records) == maxTokensPerRun; more {
			break
		}
		records = append(records, removedToken(t.ID))
	}
	batches, refused := env.oneBatch(img, reason("tokens_expired", "%d delegation tokens expired", len(records)), records)
	return Decision[bool]{Batches: batches, Reply: more, Refused: refused}
}

// ListDelegationTokens returns the tokens of the given owners, or all tokens if the request names no owner.
func ListDelegationTokens(img *fsm.Image, env *Env, req *controllerv1.ListDelegationTokensRequest) Decision[*controllerv1.ListDelegationTokensResponse] {
	if env.Defaults.Tokens.SecretKey == "" {
		return refuse[*controllerv1.ListDelegationTokensResponse](tokensDisabled,
			"delegation tokens need delegation.token.secret.key in the configuration of every quorum node")
	}
	reply := &controllerv1.ListDelegationTokensResponse{}
	for t := range img.Tokens() {
		if len(req.GetOwners()) == 0 || slices.Contains(req.GetOwners(), t.Owner) {
			reply.Tokens = append(reply.Tokens, t.Description())
		}
	}
	return Decision[*controllerv1.ListDelegationTokensResponse]{Reply: reply}
}

// withCredentials returns a copy of a new token with the SCRAM credentials that brokers check it against.
//
// The password is the token's HMAC in base64 (KIP-48). It is too long to guess, so the token id suffices as the salt.
// One iteration would suffice too, but clients reject fewer than 4,096, which take about 3 ms.
func withCredentials(secret fsm.Secret, t *metadatav1.DelegationToken) (*metadatav1.DelegationToken, error) {
	t = proto.CloneOf(t)
	password, salt := base64.StdEncoding.EncodeToString(TokenHMAC(secret, t.GetTokenId())), []byte(t.GetTokenId())
	for _, m := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
		salted, err := pbkdf2.Key(scramHash(m), password, salt, scramIterationsMin, scramHash(m)().Size())
		if err != nil {
			return nil, fmt.Errorf("derive the token's credential for %s: %w", m, err)
		}
		stored, server := scramKeys(m, salted)
		t.Credentials = append(t.Credentials, &metadatav1.UserScramCredential{
			Name: t.GetTokenId(), Mechanism: int32(m), Salt: salt,
			StoredKey: stored, ServerKey: server, Iterations: scramIterationsMin,
		})
	}
	return t, nil
}
