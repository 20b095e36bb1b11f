package kafka

import (
	"context"
	"fmt"
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// ApiVersions, key 18, versions 0 to 5: lists the supported APIs. Most clients send it first.
//
// A request with an unknown version is not decoded. It gets a version 0 response with UNSUPPORTED_VERSION and the full
// list, so that the client can retry (KIP-511).
//
// From version 3, the request has the client's software name, which must match softwareName, and the response lists
// features; see [Server.features].
//
// From version 5, the client may name the cluster and the broker that it expects (KIP-1242). If it has reached another
// one, REBOOTSTRAP_REQUIRED sends it back to its bootstrap servers.
var apiVersionsAPI = api{
	key:        18,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	early:      true,
	guard:      guardNone("clients send it before they authenticate"),
	handle:     handled((*Server).apiVersions),
}

// softwareName matches valid values of ClientSoftwareName and ClientSoftwareVersion (KIP-511).
var softwareName = regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?$`)

func (s *Server) apiVersions(_ context.Context, c *call, req *kmsg.ApiVersionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.ApiVersionsResponse](req)
	switch {
	case c.conn.sasl.failure != nil:
		resp.ErrorCode = kerr.IllegalSaslState.Code
	case req.Version >= 3 &&
		!(softwareName.MatchString(req.ClientSoftwareName) && softwareName.MatchString(req.ClientSoftwareVersion)),
		req.Version >= 5 && (req.ClusterID == nil) != (req.NodeID == -1):
		resp.ErrorCode = kerr.InvalidRequest.Code
	case req.ClusterID != nil && !s.isBroker(*req.ClusterID, req.NodeID):
		if resp.ErrorCode = kerr.RebootstrapRequired.Code; c.header.ClientID == doctorClientID {
			break
		}
		s.limited.Warn("client expected another broker", "client", c.peer, "listener", c.listener,
			"expected_cluster", fmt.Sprintf("%.64s", *req.ClusterID), "expected_broker", req.NodeID,
			"cluster", s.config.ClusterID(), "broker", s.config.NodeID,
			"fix", "if this repeats, check advertised.listeners and any load balancer")
	default:
		resp.ApiKeys = s.advertised()
		s.features(resp)
	}
	return resp, nil
}

// isBroker reports whether this broker is the given one. A broker that does not have a cluster id yet is in no client's
// metadata, but it may be about to take over the id and the address of a broker that lost its disk.
func (s *Server) isBroker(cluster string, node int32) bool {
	own := s.config.ClusterID()
	return node == s.config.NodeID && (own == "" || own == cluster)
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
