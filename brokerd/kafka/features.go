package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

// protocolVersion is the Kafka release reported as inter.broker.protocol.version. It must match
// [fsm.KafkaVersionLevel].
const protocolVersion = "4.1"

// features adds the feature levels to the response. The finalized levels are unknown until the server is open.
func (s *Server) features(resp *kmsg.ApiVersionsResponse) {
	var img *fsm.Image
	if s.isOpen() {
		img = s.config.Image()
	}
	quorumapi.AddFeatures(resp, img)
}
