package kafka

import (
	"iter"

	"github.com/skiffmq/skiff/fsm"
)

// offeredBrokers yields the brokers that serve clients and advertise a listener, with their address on it.
func offeredBrokers(img *fsm.Image, listener string) iter.Seq2[*fsm.Broker, fsm.Listener] {
	return func(yield func(*fsm.Broker, fsm.Listener) bool) {
		for b := range img.Brokers() {
			if !img.ServesClients(b) {
				continue
			}
			if l, ok := b.Listener(listener); ok && !yield(b, l) {
				return
			}
		}
	}
}

// adminBroker returns the broker id to report as the controller, or -1 if no broker is available. Any broker will do,
// because all forward admin requests. It prefers this broker, which saves the client a connection.
func (s *Server) adminBroker(img *fsm.Image, listener string) int32 {
	chosen := int32(-1)
	for b := range offeredBrokers(img, listener) {
		if b.ID == s.config.NodeID {
			return b.ID
		}
		if chosen < 0 {
			chosen = b.ID
		}
	}
	return chosen
}

// rackOf returns a broker's rack, or nil.
func rackOf(b *fsm.Broker) *string {
	if !b.HasRack {
		return nil
	}
	rack := b.Rack
	return &rack
}

// notNil replaces a nil list with an empty one, because nil would be encoded as null.
func notNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
