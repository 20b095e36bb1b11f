package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// AlterUserScramCredentials, key 51, version 0: sets and removes SCRAM credentials (KIP-554). The request is forwarded
// to the active controller, and each user succeeds or fails separately. Removing a credential closes the connections
// that logged in with it; see [Server.CloseRevoked].
var alterScramsAPI = api{
	key:        51,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyAlterScrams),
	handle:     handled((*Server).alterScrams),
}

func (s *Server) alterScrams(ctx context.Context, c *call, req *kmsg.AlterUserSCRAMCredentialsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.AlterUserSCRAMCredentialsResponse](req)
	resp.Results = []kmsg.AlterUserSCRAMCredentialsResponseResult{}
	add := func(user string, code int16, message string) {
		m := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		m.User, m.ErrorCode, m.ErrorMessage = user, code, messageOf(message)
		resp.Results = append(resp.Results, m)
	}
	if len(req.Deletions)+len(req.Upsertions) == 0 {
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	altered, err := s.config.Controller.AlterScramCredentials(ctx, scramAlteration(c, req))
	if err != nil {
		code, told := s.code(err), map[string]bool{}
		for _, user := range scramUsers(req) {
			if !told[user] {
				told[user] = true
				add(user, code, clientMessage(err))
			}
		}
		return resp, nil
	}
	s.awaitMetadata(ctx, altered.GetMetadataOffset())
	for _, r := range altered.GetResults() {
		code, message := itemCode(r.GetError())
		add(r.GetName(), code, message)
	}
	return resp, nil
}

func scramAlteration(c *call, req *kmsg.AlterUserSCRAMCredentialsRequest) *controllerv1.AlterScramCredentialsRequest {
	ask := &controllerv1.AlterScramCredentialsRequest{Context: c.requestContext("AlterUserScramCredentials", adminTimeoutDefault)}
	for _, d := range req.Deletions {
		ask.Deletions = append(ask.Deletions, &controllerv1.ScramDeletion{Name: d.Name, Mechanism: int32(d.Mechanism)})
	}
	for _, u := range req.Upsertions {
		ask.Upsertions = append(ask.Upsertions, &controllerv1.ScramUpsertion{
			Name: u.Name, Mechanism: int32(u.Mechanism), Iterations: u.Iterations,
			Salt: u.Salt, SaltedPassword: u.SaltedPassword,
		})
	}
	return ask
}

// scramUsers returns the users in the request, possibly with duplicates.
func scramUsers(req *kmsg.AlterUserSCRAMCredentialsRequest) []string {
	var users []string
	for _, d := range req.Deletions {
		users = append(users, d.Name)
	}
	for _, u := range req.Upsertions {
		users = append(users, u.Name)
	}
	return users
}

func denyAlterScrams(req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse) {
	code, message := clusterDenied()
	for _, user := range slices.Compact(slices.Sorted(slices.Values(scramUsers(req)))) {
		resp.Results = append(resp.Results,
			kmsg.AlterUserSCRAMCredentialsResponseResult{User: user, ErrorCode: code, ErrorMessage: message})
	}
}
