package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeUserScramCredentials, key 50, version 0: lists the SCRAM mechanisms of users (KIP-554). An empty user list
// means all users. Salts and keys are never returned.
var describeScramsAPI = api{
	key:        50,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	listing:    true,
	guard:      guardCluster(authorizer.Describe, denyDescribeScrams),
	handle:     handled((*Server).describeScrams),
}

func (s *Server) describeScrams(_ context.Context, _ *call, req *kmsg.DescribeUserSCRAMCredentialsRequest) (kmsg.Response, error) {
	img := s.config.Image()
	resp := newResponse[*kmsg.DescribeUserSCRAMCredentialsResponse](req)
	resp.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty string, not null
	resp.Results = []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	if len(req.Users) == 0 {
		resp.Results = allScrams(img)
		return resp, nil
	}
	once, twice := splitDuplicates(req.Users,
		func(u kmsg.DescribeUserSCRAMCredentialsRequestUser) string { return u.Name })
	for _, u := range once {
		m := describedUser(u.Name)
		if m.CredentialInfos = scramsOf(img, u.Name); len(m.CredentialInfos) == 0 {
			m.ErrorCode = kerr.ResourceNotFound.Code
			m.ErrorMessage = kmsg.StringPtr(fmt.Sprintf("user %.60q has no SCRAM credential", u.Name))
		}
		resp.Results = append(resp.Results, m)
	}
	for _, name := range twice {
		m := describedUser(name)
		m.ErrorCode, m.ErrorMessage = kerr.DuplicateResource.Code, kmsg.StringPtr(fmt.Sprintf("user %.60q is in the request twice", name))
		resp.Results = append(resp.Results, m)
	}
	return resp, nil
}

func describedUser(name string) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	m := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
	m.User, m.ErrorMessage, m.CredentialInfos = name, kmsg.StringPtr(""), []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
	return m
}

// allScrams lists all users, sorted by name.
func allScrams(img *fsm.Image) []kmsg.DescribeUserSCRAMCredentialsResponseResult {
	list := []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	for c := range img.ScramCredentials() {
		if n := len(list); n == 0 || list[n-1].User != c.User {
			list = append(list, describedUser(c.User))
		}
		last := &list[len(list)-1]
		last.CredentialInfos = append(last.CredentialInfos, scramInfo(c))
	}
	return list
}

// scramsOf lists the credentials of one user.
func scramsOf(img *fsm.Image, user string) []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo {
	list := []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
	for _, m := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
		if c, ok := img.ScramCredential(fsm.ScramID{User: user, Mechanism: m}); ok {
			list = append(list, scramInfo(c))
		}
	}
	return list
}

func scramInfo(c fsm.ScramCredential) kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo {
	m := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
	m.Mechanism, m.Iterations = int8(c.Mechanism), c.Iterations //nolint:gosec // mechanisms are 1 and 2
	return m
}

// denyDescribeScrams returns one result without a name for each user, as Kafka does.
func denyDescribeScrams(req *kmsg.DescribeUserSCRAMCredentialsRequest, resp *kmsg.DescribeUserSCRAMCredentialsResponse) {
	resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	resp.Results = slices.Repeat([]kmsg.DescribeUserSCRAMCredentialsResponseResult{{ErrorCode: resp.ErrorCode}},
		len(req.Users))
}
