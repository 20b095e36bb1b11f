package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeDelegationToken, key 41, versions 1 to 3: always rejected, like CreateDelegationToken.
var describeTokensAPI = api{
	key:        41,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	guard:      guardInHandler("Describe on the token or DescribeTokens on its owner, unless the client may renew it"),
	handle:     handled((*Server).describeTokens),
}

func (s *Server) describeTokens(_ context.Context, _ *call, req *kmsg.DescribeDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeDelegationTokenResponse](req)
	resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
	resp.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	return resp, nil
}
