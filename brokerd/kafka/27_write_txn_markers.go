package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// WriteTxnMarkers, key 27, versions 1 and 2: ends transactions in partitions that this broker leads. It waits at most a
// second for replication.
//
// Coordinators send it with private tagged fields. Without them it comes from an operator, who can only end a
// transaction that is open.
var writeTxnMarkersAPI = api{
	key:        27,
	advertised: versions(1, 2),
	served:     versions(1, 2),
	waits:      true,
	guard:      guardInHandler("ClusterAction for a coordinator; Alter or ClusterAction on the cluster for an operator"),
	handle:     handled((*Server).writeTxnMarkers),
}

func (s *Server) writeTxnMarkers(ctx context.Context, c *call, req *kmsg.WriteTxnMarkersRequest) (kmsg.Response, error) {
	var allowed bool
	if txn.FromCoordinator(req) {
		allowed = c.authorizeBroker()
	} else if allowed = c.hasClusterAction() || c.rights.Authorize(authorizer.Alter, authorizer.Cluster()); allowed {
		s.limited.Warn("an operator writes transaction markers",
			"principal", c.conn.principal, "client", c.peer, "markers", len(req.Markers))
	}
	var results []error
	if allowed {
		results = s.config.Markers.Serve(ctx, s.config.Image(), req)
	}
	resp := newResponse[*kmsg.WriteTxnMarkersResponse](req)
	for _, m := range req.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			topic := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, number := range t.Partitions {
				p := kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: number, ErrorCode: kerr.ClusterAuthorizationFailed.Code}
				if allowed {
					p.ErrorCode, results = s.code(results[0]), results[1:]
				}
				topic.Partitions = append(topic.Partitions, p)
			}
			marker.Topics = append(marker.Topics, topic)
		}
		resp.Markers = append(resp.Markers, marker)
	}
	return resp, nil
}
