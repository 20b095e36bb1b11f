package kafka

import (
	"context"
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// ApiVersions, key 18, versions 0 to 4: lists the supported APIs. Most clients send it first.
//
// A request with an unknown version is not decoded. It gets a version 0 response with UNSUPPORTED_VERSION and the full
// list, so that the client can retry (KIP-511).
//
// From version 3, the request has the client's software name, which must match softwareName, and the response lists
// features; see [Server.features].
var apiVersionsAPI = api{
	key:        18,
	advertised: versions(0, 4),
	served:     versions(0, 4),
	early:      true,
	guard:      guardNone("clients send it before they authenticate"),
	handle:     handled((*Server).apiVersions),
}

// softwareName matches valid values of ClientSoftwareName and ClientSoftwareVersion (KIP-511).
var softwareName = regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?$`)

func (s *Server) apiVersions(_ context.Context, _ *call, req *kmsg.ApiVersionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.ApiVersionsResponse](req)
	if req.Version >= 3 && !(softwareName.MatchString(req.ClientSoftwareName) && softwareName.MatchString(req.ClientSoftwareVersion)) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp, nil
	}
	resp.ApiKeys = s.advertised()
	s.features(resp)
	return resp, nil
}

// apiVersionsFallback returns the response to an unsupported ApiVersions version.
func (s *Server) apiVersionsFallback() kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse() // version 0
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	resp.ApiKeys = s.advertised()
	return resp
}

// isUnknownApiVersions reports whether h is an ApiVersions request with an unsupported version.
func isUnknownApiVersions(h wire.RequestHeader) bool {
	return h.Key == apiVersionsAPI.key && !apiVersionsAPI.served.Contains(h.Version)
}

func (s *Server) advertised() []kmsg.ApiVersionsResponseApiKey {
	keys := make([]kmsg.ApiVersionsResponseApiKey, 0, len(s.apis))
	for _, a := range s.apis {
		key := kmsg.NewApiVersionsResponseApiKey()
		key.ApiKey, key.MinVersion, key.MaxVersion = a.key, a.advertised.Min, a.advertised.Max
		keys = append(keys, key)
	}
	return keys
}
