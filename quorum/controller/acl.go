package controller

import (
	"cmp"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Wire values of Kafka's ResourceType, PatternType, AclOperation and AclPermissionType.
const (
	aclCluster       = 4
	aclResourceMax   = 7
	aclLiteral       = 3
	aclPrefixed      = 4
	aclAll           = 2
	aclOperationMax  = int32(authorizer.TwoPhaseCommit)
	aclDeny          = 2
	aclAllow         = 3
	clusterResource  = "kafka-cluster"
	invalidACL       = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	aclConcreteFirst = 2
)

// CreateAcls implements Kafka's CreateAcls. Each entry is validated separately. An entry that already exists, or
// appears twice in the request, succeeds without a second record.
func CreateAcls(img *fsm.Image, env *Env, req *controllerv1.CreateAclsRequest) Decision[*controllerv1.CreateAclsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.CreateAclsResponse]{Refused: refused}
	}
	there := map[fsm.ACL]bool{}
	for a := range img.ACLs() {
		there[a.Binding()] = true
	}
	reply := &controllerv1.CreateAclsResponse{}
	var records []*metadatav1.Record
	for _, entry := range req.GetEntries() {
		a, err := checkACL(entry)
		reply.Results = append(reply.Results, &controllerv1.CreateAclResult{Error: err})
		if err != nil || there[a] {
			continue
		}
		there[a] = true
		a.ID = env.newID(func(id fsm.UUID) bool { _, taken := img.ACL(id); return taken })
		records = append(records,
			&metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: a.Record()}})
	}
	if refused := refuseFull("access control entries", img.NumACLs()+len(records), fsm.MaxACLs); refused != nil {
		return Decision[*controllerv1.CreateAclsResponse]{Refused: refused}
	}
	batches, refused := env.oneBatch(img,
		reason("acls_created", "%d access control entries were added", len(records)), records)
	if refused != nil {
		return Decision[*controllerv1.CreateAclsResponse]{Refused: refused}
	}
	return Decision[*controllerv1.CreateAclsResponse]{Batches: batches, Reply: reply}
}

// checkACL parses and validates a new entry, like Kafka's AclControlManager and AclApis.
func checkACL(entry *metadatav1.AccessControlEntry) (fsm.ACL, *controllerv1.Error) {
	a, err := fsm.ACLFromProto(entry)
	switch {
	case err != nil || !a.ID.IsZero():
		return a, itemError(invalidACL, "a new ACL must not have an id; the controller assigns it")
	case a.ResourceType < aclConcreteFirst || a.ResourceType > aclResourceMax:
		return a, itemError(invalidACL, "invalid ACL resource type %d", a.ResourceType)
	case a.PatternType != aclLiteral && a.PatternType != aclPrefixed:
		return a, itemError(invalidACL, "pattern type %d is neither literal nor prefixed", a.PatternType)
	case a.Operation < aclAll || a.Operation > aclOperationMax:
		return a, itemError(invalidACL, "invalid ACL operation %d", a.Operation)
	case a.Permission != aclDeny && a.Permission != aclAllow:
		return a, itemError(invalidACL, "permission %d is neither deny nor allow", a.Permission)
	case a.ResourceName == "" || len(a.ResourceName) > fsm.MaxNameBytes:
		return a, itemError(invalidACL, "the resource name has %d bytes; expected 1 to %d",
			len(a.ResourceName), fsm.MaxNameBytes)
	case a.ResourceType == aclCluster && a.ResourceName != clusterResource:
		return a, itemError(invalidACL, "the cluster resource must be named %s, not %.60q", clusterResource, a.ResourceName)
	}
	if err := checkPrincipalText(a.Principal); err != nil {
		return a, err
	}
	if _, ok := authorizer.ParseHost(a.Host); !ok {
		return a, itemError(invalidACL, "invalid host %.60q; expected an IP address, a range such as 10.0.0.0/8, or *",
			a.Host)
	}
	return a, nil
}

// checkPrincipalText requires Kafka's type:name form, for example User:alice.
func checkPrincipalText(principal string) *controllerv1.Error {
	kind, name, ok := strings.Cut(principal, ":")
	if !ok || kind == "" || name == "" || len(principal) > fsm.MaxNameBytes {
		return itemError(invalidACL, "invalid principal %.60q; expected type:name, for example User:alice", principal)
	}
	return nil
}

// DeleteAcls implements Kafka's DeleteAcls. The reply lists the matching entries for each filter. An entry that matches
// two filters is listed twice and removed once.
//
// If the removals do not fit into one batch, the whole request is refused. After a partial removal the caller would
// wrongly assume that all matching permissions are gone.
//
// Records name the ids of the entries and not the filter. The matching rules can therefore change without changing the
// meaning of an old log.
func DeleteAcls(img *fsm.Image, env *Env, req *controllerv1.DeleteAclsRequest) Decision[*controllerv1.DeleteAclsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.DeleteAclsResponse]{Refused: refused}
	}
	reply := &controllerv1.DeleteAclsResponse{}
	removed := map[fsm.UUID]bool{}
	var records []*metadatav1.Record
	for _, f := range req.GetFilters() {
		filter, err := aclFilterOf(f)
		result := &controllerv1.DeleteAclsResult{Error: err}
		reply.Results = append(reply.Results, result)
		if result.GetError() != nil {
			continue
		}
		for a := range img.ACLs() {
			if !filter.Matches(a) {
				continue
			}
			result.Entries = append(result.Entries, a.Record())
			if removed[a.ID] {
				continue
			}
			if limit := env.Limits.MaxRecordsPerBatch; len(records) >= limit {
				return refuse[*controllerv1.DeleteAclsResponse](invalidACL,
					"the filters match more than %d ACLs, the limit for one request; nothing was removed, use narrower filters", limit)
			}
			removed[a.ID] = true
			records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_RemoveAccessControlEntry{
				RemoveAccessControlEntry: &metadatav1.RemoveAccessControlEntry{Id: a.ID.Bytes()},
			}})
		}
	}
	batches, refused := env.oneBatch(img,
		reason("acls_removed", "%d access control entries were removed", len(records)), records)
	if refused != nil {
		return Decision[*controllerv1.DeleteAclsResponse]{Refused: refused}
	}
	return Decision[*controllerv1.DeleteAclsResponse]{Batches: batches, Reply: reply}
}

// aclAny matches every value of a numeric field of a filter.
const aclAny = 1

// aclFilterOf converts and validates a filter.
func aclFilterOf(f *controllerv1.AclFilter) (authorizer.Filter, *controllerv1.Error) {
	filter := authorizer.Filter{
		ResourceType: f.GetResourceType(), ResourceName: f.ResourceName, PatternType: f.GetPatternType(),
		Principal: f.Principal, Host: f.Host, Operation: f.GetOperation(), Permission: f.GetPermission(),
	}
	if err := filter.Check(); err != nil {
		return filter, itemError(invalidACL, "%v", err)
	}
	return filter, nil
}

// ListAcls returns the entries that match the filter, or all entries if there is no filter.
func ListAcls(img *fsm.Image, _ *Env, req *controllerv1.ListAclsRequest) Decision[*controllerv1.ListAclsResponse] {
	everything := &controllerv1.AclFilter{ResourceType: aclAny, PatternType: aclAny, Operation: aclAny, Permission: aclAny}
	filter, err := aclFilterOf(cmp.Or(req.GetFilter(), everything))
	if err != nil {
		return refuse[*controllerv1.ListAclsResponse](err.GetCode(), "%s", err.GetMessage())
	}
	reply := &controllerv1.ListAclsResponse{}
	for _, a := range filter.List(img) {
		reply.Entries = append(reply.Entries, a.Record())
	}
	return Decision[*controllerv1.ListAclsResponse]{Reply: reply}
}

// refuseFull refuses a request that would raise the number of objects to n, if that exceeds the limit (I20).
func refuseFull(what string, n, limit int) *Refusal {
	if n <= limit {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
		"the cluster would have %d %s, but the limit is %d; nothing was changed", n, what, limit)
}

// newID returns an unused random UUID (version 4). Like Kafka's Uuid.randomUuid, it skips ids that start with a dash,
// because command-line tools would read them as flags.
func (e *Env) newID(taken func(fsm.UUID) bool) fsm.UUID {
	for {
		var id fsm.UUID
		for i := 0; i < len(id); i += 8 {
			for j, bits := 0, e.Rand.Uint64(); j < 8; j, bits = j+1, bits>>8 {
				id[i+j] = byte(bits)
			}
		}
		id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
		if !taken(id) && id.String()[0] != '-' {
			return id
		}
	}
}
