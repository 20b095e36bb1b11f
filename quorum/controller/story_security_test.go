package controller

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// securityCommands returns the script commands for ACLs, credentials, tokens and the mutation quota.
func (w *world) securityCommands() map[string]func(*datadriven.TestData) string {
	return map[string]func(*datadriven.TestData) string{
		"acl-create": w.cmdCreateACLs, "acl-delete": w.cmdDeleteACLs, "acls": w.cmdACLs,
		"scram": w.cmdScram, "scrams": w.cmdScrams,
		"token-create": w.cmdCreateToken, "token-renew": w.cmdRenewToken,
		"token-expire": w.cmdExpireToken, "token-sweep": w.cmdSweepTokens,
		"tokens": w.cmdTokens, "token-config": w.cmdTokenConfig, "policy": w.cmdPolicy,
		"spend-create": w.cmdSpendCreate, "spend-delete": w.cmdSpendDelete,
		"spend-grow": w.cmdSpendGrow, "forget-spending": w.cmdForgetSpending,
	}
}

// words parses a line such as "type=topic name=foo".
func words(line string) map[string]string {
	m := map[string]string{}
	for _, word := range strings.Fields(line) {
		key, value, _ := strings.Cut(word, "=")
		m[key] = value
	}
	return m
}

// aclNumber parses an enum value, by name or by number.
func (w *world) aclNumber(m map[string]string, key, enumeration string, otherwise int32) int32 {
	text, ok := m[key]
	if !ok {
		return otherwise
	}
	if n, ok := fsm.ACLNumber(enumeration, text); ok {
		return n
	}
	return toID(w.t, text)
}

// cmdCreateACLs adds one entry per line. The defaults are "type=topic name=foo pattern=literal principal=User:ann
// host=* operation=read permission=allow".
func (w *world) cmdCreateACLs(d *datadriven.TestData) string {
	req := &controllerv1.CreateAclsRequest{}
	for line := range strings.Lines(strings.TrimSpace(d.Input)) {
		m := words(line)
		text := func(key, otherwise string) string {
			if v, ok := m[key]; ok {
				return v
			}
			return otherwise
		}
		req.Entries = append(req.Entries, &metadatav1.AccessControlEntry{
			ResourceType: w.aclNumber(m,
				"type", "resource", 2), ResourceName: text("name", "foo"), PatternType: w.aclNumber(m, "pattern", "pattern", 3),
			Principal: text("principal", "User:ann"), Host: text("host", "*"), Operation: w.aclNumber(m,
				"operation", "operation", 3),
			Permission: w.aclNumber(m, "permission", "permission", 3),
		})
	}
	return commit(w, mutate(w, CreateAcls, req), func(r *controllerv1.CreateAclsResponse) string {
		var b strings.Builder
		for i, e := range r.GetResults() {
			fmt.Fprintf(&b, "%d: %s\n", i+1, outcomeText(e.GetError()))
		}
		return b.String()
	})
}

// filter parses an ACL filter. Omitted fields match anything.
func (w *world) filter(line string) *controllerv1.AclFilter {
	m := words(line)
	f := &controllerv1.AclFilter{
		ResourceType: w.aclNumber(m, "type", "resource", 1), PatternType: w.aclNumber(m, "pattern", "pattern", 1),
		Operation: w.aclNumber(m, "operation", "operation", 1), Permission: w.aclNumber(m, "permission", "permission", 1),
	}
	for key, to := range map[string]**string{"name": &f.ResourceName, "principal": &f.Principal, "host": &f.Host} {
		if text, ok := m[key]; ok {
			*to = proto.String(text)
		}
	}
	return f
}

func (w *world) cmdDeleteACLs(d *datadriven.TestData) string {
	req := &controllerv1.DeleteAclsRequest{}
	for line := range strings.Lines(strings.TrimSpace(d.Input)) {
		req.Filters = append(req.Filters, w.filter(line))
	}
	return commit(w, mutate(w, DeleteAcls, req), func(r *controllerv1.DeleteAclsResponse) string {
		var b strings.Builder
		for i, e := range r.GetResults() {
			if e.GetError() != nil {
				fmt.Fprintf(&b, "%d: %s\n", i+1, errorText(e.GetError()))
				continue
			}
			fmt.Fprintf(&b, "%d: %d entries match\n", i+1, len(e.GetEntries()))
		}
		return b.String()
	})
}

func (w *world) cmdACLs(d *datadriven.TestData) string {
	req := &controllerv1.ListAclsRequest{}
	if d.Input != "" {
		req.Filter = w.filter(d.Input)
	}
	return commit(w, ListAcls(w.img, w.env, req), func(r *controllerv1.ListAclsResponse) string {
		var b strings.Builder
		for _, e := range r.GetEntries() {
			b.WriteString(aclText(e) + "\n")
		}
		return b.String()
	})
}

func aclText(e *metadatav1.AccessControlEntry) string {
	a, err := fsm.ACLFromProto(e)
	if err != nil {
		return err.Error()
	}
	return a.String()
}

// cmdScram alters credentials, one a line: "set user=ann mechanism=1 iterations=4096 salt=s password=p", "delete
// user=ann mechanism=1". The password is salted already.
func (w *world) cmdScram(d *datadriven.TestData) string {
	req := &controllerv1.AlterScramCredentialsRequest{}
	for line := range strings.Lines(strings.TrimSpace(d.Input)) {
		m := words(line)
		mechanism := toID(w.t, m["mechanism"])
		if _, deletes := m["delete"]; deletes {
			req.Deletions = append(req.Deletions, &controllerv1.ScramDeletion{Name: m["user"], Mechanism: mechanism})
			continue
		}
		req.Upsertions = append(req.Upsertions, &controllerv1.ScramUpsertion{
			Name: m["user"], Mechanism: mechanism, Iterations: toID(w.t,
				m["iterations"]), Salt: []byte(m["salt"]), SaltedPassword: []byte(m["password"]),
		})
	}
	return commit(w, mutate(w, AlterScramCredentials, req), func(r *controllerv1.AlterScramCredentialsResponse) string {
		var b strings.Builder
		for _, u := range r.GetResults() {
			fmt.Fprintf(&b, "%q: %s\n", u.GetName(), outcomeText(u.GetError()))
		}
		return b.String()
	})
}

func (w *world) cmdScrams(d *datadriven.TestData) string {
	req := &controllerv1.ListScramCredentialsRequest{}
	for _, arg := range d.CmdArgs {
		req.Names = append(req.Names, arg.Key)
	}
	return commit(w, ListScramCredentials(w.img, w.env, req), func(r *controllerv1.ListScramCredentialsResponse) string {
		var b strings.Builder
		for _, c := range r.GetCredentials() {
			fmt.Fprintf(&b, "%s: %s, %d iterations\n", c.GetName(), fsm.ScramMechanism(c.GetMechanism()), c.GetIterations())
		}
		return b.String()
	})
}

// as sets the requesting principal from an argument such as "as=User:ann".
func (w *world) as(o options, request func() string) string {
	was := w.env.Cause
	defer func() { w.env.Cause = was }()
	w.env.Cause = &metadatav1.Cause{Principal: o.text("as", "User:story")}
	return request()
}

func (w *world) millis(text string) int64 {
	if text == "" {
		return 0
	}
	n, err := time.ParseDuration(text)
	if err != nil {
		w.t.Fatalf("%s: %v", text, err)
	}
	return n.Milliseconds()
}

func (w *world) cmdTokenConfig(d *datadriven.TestData) string {
	o := w.options(d)
	w.env.Defaults.Tokens = TokenDefaults{SecretKey: fsm.Secret(o.text("secret", ""))}
	return ""
}

// cmdCreateToken makes a token: "token-create as=User:ann owner=User:bob renewers=User:carl lifetime=1h".
func (w *world) cmdCreateToken(d *datadriven.TestData) string {
	o := w.options(d)
	req := &controllerv1.CreateDelegationTokenRequest{
		Owner: o.text("owner", ""), Renewers: o.list("renewers"), MaxLifetimeMs: w.millis(o.text("lifetime", "")),
	}
	return w.as(o, func() string {
		return commit(w, mutate(w, CreateDelegationToken, req), func(r *controllerv1.CreateDelegationTokenResponse) string {
			if len(r.GetHmac()) != 0 {
				w.t.Errorf("the reply of the decision has the proof, and is written down")
			}
			return w.tokenText(r.GetToken()) + "\n"
		})
	})
}

// token returns an owner's token. In scripts, each owner has at most one.
func (w *world) token(o options) *fsm.Token {
	for t := range w.img.Tokens() {
		if t.Owner == o.text("of", "") {
			return t
		}
	}
	return &fsm.Token{ID: "unknown"}
}

// proof identifies a token by its HMAC, or by its id if "by-id" is given.
func (w *world) proof(o options) (hmac []byte, id string) {
	if o.has("by-id") {
		return nil, w.token(o).ID
	}
	return TokenHMAC(w.env.Defaults.Tokens.SecretKey, w.token(o).ID), ""
}

// cmdRenewToken makes a token valid for longer: "token-renew as=User:ann of=User:ann for=1h", with "by-id" as an
// operator.
func (w *world) cmdRenewToken(d *datadriven.TestData) string {
	o := w.options(d)
	req := &controllerv1.RenewDelegationTokenRequest{RenewPeriodMs: w.millis(o.text("for", "-1ms"))}
	req.Hmac, req.TokenId = w.proof(o)
	return w.as(o, func() string {
		return commit(w, mutate(w, RenewDelegationToken, req), func(r *controllerv1.RenewDelegationTokenResponse) string {
			return "expires " + w.instant(r.GetExpiryTimeMs()) + "\n"
		})
	})
}

func (w *world) cmdExpireToken(d *datadriven.TestData) string {
	o := w.options(d)
	req := &controllerv1.ExpireDelegationTokenRequest{ExpiryPeriodMs: w.millis(o.text("in", "-1ms"))}
	req.Hmac, req.TokenId = w.proof(o)
	return w.as(o, func() string {
		return commit(w, mutate(w, ExpireDelegationToken, req), func(r *controllerv1.ExpireDelegationTokenResponse) string {
			return "expires " + w.instant(r.GetExpiryTimeMs()) + "\n"
		})
	})
}

func (w *world) cmdSweepTokens(*datadriven.TestData) string {
	return commit(w, RemoveExpiredTokens(w.img, w.env), func(more bool) string { return when(more, "more\n") })
}

func (w *world) cmdTokens(d *datadriven.TestData) string {
	return commit(w,
		ListDelegationTokens(w.img, w.env, &controllerv1.ListDelegationTokensRequest{Owners: w.options(d).list("of")}),
		func(r *controllerv1.ListDelegationTokensResponse) string {
			var b strings.Builder
			for _, t := range r.GetTokens() {
				b.WriteString(w.tokenText(t) + "\n")
			}
			return b.String()
		})
}

// instant formats a time relative to the start of the script.
func (w *world) instant(ms int64) string { return "+" + time.UnixMilli(ms).Sub(w.start).String() }

func (w *world) tokenText(t *metadatav1.DelegationToken) string {
	return fmt.Sprintf("token of %s by %s, renewers %v, issued %s, expires %s, at most %s",
		t.GetOwner(), t.GetRequester(), t.GetRenewers(),
		w.instant(t.GetIssueTimeMs()), w.instant(t.GetExpiryTimeMs()), w.instant(t.GetMaxTimeMs()))
}

// securityText formats a security record. It returns "" for other records.
func (w *world) securityText(r *metadatav1.Record) string {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_AccessControlEntry:
		return "acl " + aclText(k.AccessControlEntry)
	case *metadatav1.Record_RemoveAccessControlEntry:
		return "remove acl" + w.removedACL(k.RemoveAccessControlEntry)
	case *metadatav1.Record_UserScramCredential:
		c := k.UserScramCredential
		return fmt.Sprintf("credential of %s by %s: salt %s, %d iterations, keys %s and %s",
			c.GetName(), fsm.ScramMechanism(c.GetMechanism()),
			c.GetSalt(), c.GetIterations(), hex.EncodeToString(c.GetStoredKey())[:8], hex.EncodeToString(c.GetServerKey())[:8])
	case *metadatav1.Record_RemoveUserScramCredential:
		c := k.RemoveUserScramCredential
		return fmt.Sprintf("remove credential of %s by %s", c.GetName(), fsm.ScramMechanism(c.GetMechanism()))
	case *metadatav1.Record_DelegationToken:
		return w.tokenText(k.DelegationToken)
	case *metadatav1.Record_RemoveDelegationToken:
		if t, ok := w.img.Token(k.RemoveDelegationToken.GetTokenId()); ok {
			return "remove token of " + t.Owner
		}
		return "remove token"
	}
	return ""
}

func (w *world) removedACL(r *metadatav1.RemoveAccessControlEntry) string {
	id, err := fsm.UUIDFromBytes(r.GetId())
	if err != nil {
		return ": " + err.Error()
	}
	a, ok := w.img.ACL(id)
	return when(ok, ": "+a.String())
}

// failingPolicy refuses one topic name and returns an internal error for another.
type failingPolicy struct{}

func (failingPolicy) Validate(t NewTopic) error {
	switch t.Name {
	case "refused":
		return &PolicyViolation{Message: fmt.Sprintf("%d partitions of %s are not welcome", t.NumPartitions, t.Name)}
	case "broken":
		return fmt.Errorf("cannot read the rules")
	}
	return nil
}

// cmdPolicy sets the policy: "policy failing", "policy max-partitions=3 min-factor=2 max-factor=3".
func (w *world) cmdPolicy(d *datadriven.TestData) string {
	o := w.options(d)
	if o.has("failing") {
		w.env.Defaults.CreateTopicPolicy = failingPolicy{}
		return ""
	}
	w.env.Defaults.CreateTopicPolicy = TopicRules{
		MaxPartitions: o.number("max-partitions", 0), MinReplicationFactor: o.number("min-factor", 0),
		MaxReplicationFactor: o.number("max-factor", 0),
	}
	return ""
}

// spender parses the client: "user=ann client=app lenient".
func (w *world) spender(o options) *controllerv1.RequestContext {
	w.env.Cause = &metadatav1.Cause{Principal: "User:" + o.text("user", "ANONYMOUS")}
	return &controllerv1.RequestContext{ClientId: o.text("client", ""), Lenient: o.has("lenient")}
}

// topicCounts parses topics with partition counts: "foo:3 bar:2".
func (w *world) topicCounts(d *datadriven.TestData, each func(name string, n int32)) {
	for _, word := range strings.Fields(d.Input) {
		name, count, _ := strings.Cut(word, ":")
		n, err := strconv.ParseInt("0"+count, 10, 32)
		if err != nil {
			w.t.Fatalf("%s: %v", word, err)
		}
		each(name, int32(n))
	}
}

func throttled(ms int32) string { return when(ms > 0, fmt.Sprintf("throttle %d ms\n", ms)) }

func (w *world) cmdSpendCreate(d *datadriven.TestData) string {
	req := &controllerv1.CreateTopicsRequest{Context: w.spender(w.options(d)), ValidateOnly: w.options(d).has("validate-only")}
	w.topicCounts(d, func(name string, n int32) {
		req.Topics = append(req.Topics, &controllerv1.CreatableTopic{Name: name, NumPartitions: n, ReplicationFactor: 1})
	})
	return spent(commit(w, mutate(w, CreateTopics, req), func(r *controllerv1.CreateTopicsResponse) string {
		return createReply(r) + throttled(r.GetThrottleMs())
	}))
}

func (w *world) cmdSpendDelete(d *datadriven.TestData) string {
	req := &controllerv1.DeleteTopicsRequest{Context: w.spender(w.options(d))}
	w.topicCounts(d, func(name string, _ int32) { req.Topics = append(req.Topics, &controllerv1.DeletableTopic{Name: name}) })
	return spent(commit(w, mutate(w, DeleteTopics, req), func(r *controllerv1.DeleteTopicsResponse) string {
		var b strings.Builder
		for _, t := range r.GetTopics() {
			fmt.Fprintf(&b, "%s: %s\n", t.GetName(), outcomeText(t.GetError()))
		}
		return b.String() + throttled(r.GetThrottleMs())
	}))
}

func (w *world) cmdSpendGrow(d *datadriven.TestData) string {
	req := &controllerv1.CreatePartitionsRequest{Context: w.spender(w.options(d))}
	w.topicCounts(d, func(name string, n int32) {
		req.Topics = append(req.Topics, &controllerv1.GrowingTopic{Name: name, Count: n})
	})
	return spent(commit(w, mutate(w, CreatePartitions, req), func(r *controllerv1.CreatePartitionsResponse) string {
		var b strings.Builder
		for _, t := range r.GetTopics() {
			fmt.Fprintf(&b, "%s: %s\n", t.GetName(), outcomeText(t.GetError()))
		}
		return b.String() + throttled(r.GetThrottleMs())
	}))
}

// spent prints a decision without its batches, which other scripts cover.
func spent(text string) string {
	before, _, _ := strings.Cut("\n"+text, "\nbatch ")
	return strings.Trim(before, "\n") + "\n"
}

func (w *world) cmdForgetSpending(*datadriven.TestData) string {
	w.env.Mutations.Reset()
	return ""
}
