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

// checkLevel returns a *fsm.LevelError, and logs it, unless the cluster has reached the level that allows transactions
// and the group protocol of KIP-848. what is the subject of the message.
//
// A restore can bring back a lower level while the logs have transactions. So the highest level that this broker has
// stored counts too.
func (s *Server) checkLevel(what string) error {
	level := max(s.config.Image().Level(), s.config.StoredLevel())
	if level >= fsm.Level3 {
		return nil
	}
	err := &fsm.LevelError{What: what, Needs: fsm.Level3, Level: level}
	s.limited.Warn("request refused at this feature level", "error", err)
	return err
}
