package replica

import (
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// Producers returns the idempotent producers in this broker's replica of a partition, which may be a follower.
func (m *Manager) Producers(id fsm.PartitionID) ([]partlog.ActiveProducer, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return nil, err
	}
	return p.log.ActiveProducers(), nil
}
