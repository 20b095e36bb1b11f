package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

const (
	accessAge = 2 * time.Second
	// userAge is also the time between two denials in a broker's audit log, if the user may not list the quotas.
	userAge = 10 * time.Second
	// aclRows and accessRows are the lengths of a page of ACLs, and of a page of each other list.
	aclRows, accessRows = 50, 15
)

type accessData struct {
	Verdict    verdict
	Protection part[doctor.Protection]
	// Origins is missing if the history cannot be read.
	Origins part[inspect.Origins]
	Filter  string
	ACLs    listPage[aclRow]
	Denials listPage[fsm.Denial]
	Users   listPage[userRow]
	Tokens  listPage[*fsm.Token]
	Quotas  listPage[inspect.Quota]
	// Certificates are those of Protection.
	Certificates listPage[doctor.Certificate]
	Commands     []command
}

// listPage is one page of a list, or why the list is missing.
type listPage[T any] struct {
	Rows  []T
	Pager pager
	Err   error
}

func accessList[T any](r *request, parameter string, list []T, err error) listPage[T] {
	rows, p := paginateBy(r, parameter, list, accessRows)
	return listPage[T]{rows, p, err}
}

// aclRow is an ACL in the words of `skiff acl add`.
type aclRow struct {
	ACL                             fsm.ACL
	Permission, Operation, Resource string
	Prefixed                        bool
	// Link is the section that has a page for the resource, or empty.
	Link   string
	Origin inspect.Origin
	// text is what the filter searches.
	text string
}

// userRow has the mechanisms of a user that one client has set.
type userRow struct {
	Name       string
	Mechanisms []fsm.ScramMechanism
	Origin     inspect.Origin
}

// accessTwin has the rows of `skiff security review` and of `skiff quota list`.
type accessTwin struct {
	Protection part[doctor.Protection] `json:"protection"`
	Grants     []inspect.Grant         `json:"grants"`
	// Missing says which of "credentials", "tokens" and "origins" Grants lacks, and why.
	Missing map[string]failure    `json:"missing,omitempty"`
	Quotas  part[[]inspect.Quota] `json:"quotas"`
}

func (c *Console) accessPage(r *request) (*view, error) {
	img, own := r.Image, r.User.Cluster // tokens and quotas need more than Describe on the cluster
	awaitProtection := fetch(r, "protection", accessAge, func(ctx context.Context) (doctor.Protection, error) {
		return doctor.ReadProtection(ctx, c.cluster, img)
	})
	awaitUsers := fetch(r, "users", accessAge, c.cluster.Users)
	awaitTokens := fetchAsUser(r, func(ctx context.Context) ([]*fsm.Token, error) { return own.Tokens(ctx, img) })
	awaitQuotas := fetchAsUser(r, func(ctx context.Context) ([]inspect.Quota, error) { return own.Quotas(ctx, img) })
	origins := c.readOrigins(r)
	protection, users, tokens, quotas := awaitProtection(), awaitUsers(), awaitTokens(), awaitQuotas()
	grants := memo(r, "grants", func() inspect.Grants { return inspect.GrantsOf(img, img) })
	grants.Credentials, grants.Tokens = users.Value, tokens.Value
	if r.wantsJSON() {
		twin := accessTwin{protection, grants.Review(origins.Value), map[string]failure{}, quotas}
		for name, err := range map[string]error{"credentials": users.Err, "tokens": tokens.Err, "origins": origins.Err} {
			if err != nil {
				twin.Missing[name] = failureOf(err)
			}
		}
		return &view{JSON: twin}, nil
	}
	d := accessData{
		Verdict: accessVerdict(protection.Value), Protection: protection, Origins: origins, Filter: r.filter(),
		Denials: accessList(r, "denials", grants.Denials, nil),
		Users:   accessList(r, "users", userRowsOf(users.Value, origins.Value), users.Err),
		Tokens:  accessList(r, "tokens", tokens.Value, tokens.Err), Quotas: accessList(r, "quotas", quotas.Value, quotas.Err),
		Certificates: accessList(r, "certificates", protection.Value.Certificates, protection.Err),
		Commands: []command{
			{"Create a user, or change a password", "skiff user set NAME"},
			{"Let a user consume", "skiff acl add --allow-principal User:NAME --consumer --topic TOPIC --group GROUP"},
			{"Remove the ACLs of a user", "skiff acl remove --principal User:NAME"},
			{"Limit a producer", "skiff quota set user NAME producer_byte_rate=1048576"},
			{"End a token", "skiff token expire ID"},
			{"Refuse a certificate", "skiff pki deny --cert FILE"},
		},
	}
	acls := memo(r, "acls", func() []aclRow { return aclRowsOf(grants.ACLs) })
	if words := strings.Fields(strings.ToLower(d.Filter)); len(words) > 0 {
		acls = slices.DeleteFunc(slices.Clone(acls), func(a aclRow) bool {
			return slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(a.text, word) })
		})
	}
	acls, d.ACLs.Pager = paginate(r, acls, aclRows)
	d.ACLs.Rows = mergeOperations(acls, origins.Value)
	return &view{Title: "Access", Data: d}, nil
}

// fetchAsUser is like fetch, for one value of its type for each user. It keeps a failure as long as a value, because
// brokers log each denial.
func fetchAsUser[T any](r *request, load func(context.Context) (T, error)) func() part[T] {
	await := fetch(r, "user/"+r.User.Name, userAge, func(ctx context.Context) (p part[T], _ error) {
		p.Value, p.Err = load(ctx)
		return p, nil
	})
	return func() part[T] {
		outer := await()
		return part[T]{Value: outer.Value.Value, Err: cmp.Or(outer.Err, outer.Value.Err), At: outer.At}
	}
}

// readOrigins also works in the past, because the origin of an ACL never changes.
func (c *Console) readOrigins(r *request) part[inspect.Origins] {
	past := r.Past
	r.Past = false
	defer func() { r.Past = past }()
	return fetch(r, "origins", accessAge, func(ctx context.Context) (origins inspect.Origins, err error) {
		if known := c.origins.Load(); known != nil {
			origins = *known
		}
		origins, err = c.cluster.ReadOrigins(ctx, origins)
		c.origins.Store(&origins)
		return origins, err
	})()
}

// aclRowsOf sorts the ACLs by principal and resource.
func aclRowsOf(acls []fsm.ACL) []aclRow {
	word := func(name fmt.Stringer) string { return strings.ToLower(strings.ReplaceAll(name.String(), "_", "-")) }
	rows := make([]aclRow, len(acls))
	for i, a := range acls {
		rows[i] = aclRow{
			ACL: a, Permission: word(kmsg.ACLPermissionType(a.Permission)),
			Operation: word(kmsg.ACLOperation(a.Operation)), Resource: word(kmsg.ACLResourceType(a.ResourceType)),
			Prefixed: kmsg.ACLResourcePatternType(a.PatternType) == kmsg.ACLResourcePatternTypePrefixed,
			text:     strings.ToLower(a.String()),
		}
		if row := &rows[i]; !row.Prefixed && a.ResourceName != "*" && (row.Resource == "topic" || row.Resource == "group") {
			row.Link = row.Resource + "s"
		}
	}
	slices.SortFunc(rows, func(x, y aclRow) int {
		a, b := x.ACL, y.ACL
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType),
			cmp.Compare(a.ResourceName, b.ResourceName), cmp.Compare(x.text, y.text))
	})
	return rows
}

// mergeOperations joins neighbours that differ only in the operation, and that one request has created.
func mergeOperations(rows []aclRow, origins inspect.Origins) (merged []aclRow) {
	rest := func(row aclRow) aclRow {
		row.ACL.ID, row.ACL.Operation, row.Operation, row.text = fsm.UUID{}, 0, "", ""
		return row
	}
	for _, row := range rows {
		row.Origin = origins.Of(row.ACL)
		if last := len(merged) - 1; last >= 0 && rest(merged[last]) == rest(row) {
			merged[last].Operation += ", " + row.Operation
		} else {
			merged = append(merged, row)
		}
	}
	return merged
}

func userRowsOf(credentials []fsm.ScramCredential, origins inspect.Origins) (rows []userRow) {
	for _, c := range credentials {
		origin := origins.Of(c)
		if last := len(rows) - 1; last >= 0 && rows[last].Name == c.User &&
			rows[last].Origin.Principal == origin.Principal && rows[last].Origin.ClientAddress == origin.ClientAddress {
			rows[last].Mechanisms = append(rows[last].Mechanisms, c.Mechanism)
		} else {
			rows = append(rows, userRow{c.User, []fsm.ScramMechanism{c.Mechanism}, origin})
		}
	}
	return rows
}

func accessVerdict(p doctor.Protection) verdict {
	detail := human.Sentences(p.Weaknesses...)
	if i := slices.IndexFunc(p.Certificates, func(c doctor.Certificate) bool { return c.State != doctor.CertificateValid }); i >= 0 {
		v := verdictOf(p.Certificates[i].Finding())
		v.Detail = human.Sentences(v.Detail, detail)
		return v
	}
	switch {
	case p.Off:
		return verdict{Tone: toneWarn, Headline: "Security is off.",
			Detail: "Every client that reaches the cluster may read, write and delete everything. " +
				"`skiff up --secure` creates a cluster with TLS, logins and ACLs; docs/operate/security.md shows how to secure this one."}
	case detail != "":
		return verdict{Tone: toneWarn, Headline: "The cluster is only partly protected.", Detail: detail}
	}
	return verdict{Tone: toneOK, Headline: "Security is on.", Detail: "The quorum requires certificates, all listeners use TLS, and every broker has an authorizer."}
}
