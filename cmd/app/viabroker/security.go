package viabroker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// CreateAcls sends Kafka's CreateAcls.
func (b Client) CreateAcls(
	ctx context.Context, in *controllerv1.CreateAclsRequest,
) (*controllerv1.CreateAclsResponse, error) {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, e := range in.GetEntries() {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceType(e.GetResourceType()), ResourceName: e.GetResourceName(),
			ResourcePatternType: kmsg.ACLResourcePatternType(e.GetPatternType()),
			Principal:           e.GetPrincipal(), Host: e.GetHost(), Operation: kmsg.ACLOperation(e.GetOperation()),
			PermissionType: kmsg.ACLPermissionType(e.GetPermission()),
		})
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	if len(resp.Results) != len(req.Creations) {
		return nil, errors.New("the CreateAcls response does not have one result for each ACL")
	}
	out := &controllerv1.CreateAclsResponse{}
	for _, r := range resp.Results {
		out.Results = append(out.Results, &controllerv1.CreateAclResult{Error: itemError(r.ErrorCode, r.ErrorMessage)})
	}
	return out, nil
}

// DeleteAcls sends Kafka's DeleteAcls.
func (b Client) DeleteAcls(
	ctx context.Context, in *controllerv1.DeleteAclsRequest,
) (*controllerv1.DeleteAclsResponse, error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, f := range in.GetFilters() {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: kmsg.ACLResourceType(f.GetResourceType()), ResourceName: f.ResourceName,
			ResourcePatternType: kmsg.ACLResourcePatternType(f.GetPatternType()),
			Principal:           f.Principal, Host: f.Host, Operation: kmsg.ACLOperation(f.GetOperation()),
			PermissionType: kmsg.ACLPermissionType(f.GetPermission()),
		})
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.DeleteAclsResponse{}
	for _, r := range resp.Results {
		result := &controllerv1.DeleteAclsResult{Error: itemError(r.ErrorCode, r.ErrorMessage)}
		for _, a := range r.MatchingACLs {
			if a.ErrorCode != 0 {
				result.Error = itemError(a.ErrorCode, a.ErrorMessage)
				continue
			}
			result.Entries = append(result.Entries, &metadatav1.AccessControlEntry{
				ResourceType: int32(a.ResourceType), ResourceName: a.ResourceName, PatternType: int32(a.ResourcePatternType),
				Principal: a.Principal, Host: a.Host, Operation: int32(a.Operation), Permission: int32(a.PermissionType),
			})
		}
		out.Results = append(out.Results, result)
	}
	return out, nil
}

// ListAcls returns entries without ids, because Kafka's protocol has none.
func (b Client) ListAcls(
	ctx context.Context, in *controllerv1.ListAclsRequest,
) (*controllerv1.ListAclsResponse, error) {
	f := in.GetFilter()
	req := &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceType(f.GetResourceType()), ResourceName: f.ResourceName,
		ResourcePatternType: kmsg.ACLResourcePatternType(f.GetPatternType()),
		Principal:           f.Principal, Host: f.Host, Operation: kmsg.ACLOperation(f.GetOperation()),
		PermissionType: kmsg.ACLPermissionType(f.GetPermission()),
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.ListAclsResponse{}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			out.Entries = append(out.Entries, &metadatav1.AccessControlEntry{
				ResourceType: int32(r.ResourceType), ResourceName: r.ResourceName, PatternType: int32(r.ResourcePatternType),
				Principal: a.Principal, Host: a.Host, Operation: int32(a.Operation), Permission: int32(a.PermissionType),
			})
		}
	}
	return out, kerr.ErrorForCode(resp.ErrorCode)
}

// AlterScramCredentials sends Kafka's AlterUserScramCredentials.
func (b Client) AlterScramCredentials(
	ctx context.Context, in *controllerv1.AlterScramCredentialsRequest,
) (*controllerv1.AlterScramCredentialsResponse, error) {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, d := range in.GetDeletions() {
		req.Deletions = append(req.Deletions,
			kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: d.GetName(), Mechanism: int8(d.GetMechanism())})
	}
	for _, u := range in.GetUpsertions() {
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: u.GetName(), Mechanism: int8(u.GetMechanism()), Iterations: u.GetIterations(),
			Salt: u.GetSalt(), SaltedPassword: u.GetSaltedPassword(),
		})
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.AlterScramCredentialsResponse{}
	for _, r := range resp.Results {
		out.Results = append(out.Results,
			&controllerv1.ScramResult{Name: r.User, Error: itemError(r.ErrorCode, r.ErrorMessage)})
	}
	return out, nil
}

// ListScramCredentials sends Kafka's DescribeUserScramCredentials.
func (b Client) ListScramCredentials(
	ctx context.Context, in *controllerv1.ListScramCredentialsRequest,
) (*controllerv1.ListScramCredentialsResponse, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range in.GetNames() {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.ListScramCredentialsResponse{}
	for _, r := range resp.Results {
		if r.ErrorCode != 0 && r.ErrorCode != kerr.ResourceNotFound.Code {
			return nil, kerr.ErrorForCode(r.ErrorCode)
		}
		for _, c := range r.CredentialInfos {
			out.Credentials = append(out.Credentials,
				&controllerv1.ScramCredentialInfo{Name: r.User, Mechanism: int32(c.Mechanism), Iterations: c.Iterations})
		}
	}
	return out, kerr.ErrorForCode(resp.ErrorCode)
}
