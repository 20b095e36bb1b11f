package brokerdtest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// moveCoordinator makes the other one of two brokers the transaction coordinator. No connection ends.
func (c *txnCluster) moveCoordinator() {
	c.t.Helper()
	from := c.coordinator()
	to := c.Broker(3 - from.ID)
	askBroker[*kmsg.AlterPartitionAssignmentsResponse](c.t, c.Cluster, to, &kmsg.AlterPartitionAssignmentsRequest{
		TimeoutMillis: 30_000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic:      fsm.TransactionsTopic,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{to.ID, from.ID}}},
		}},
	})
	c.Await("the coordinator to move", func() bool {
		askBroker[*kmsg.ElectLeadersResponse](c.t, c.Cluster, to, kmsg.NewPtrElectLeadersRequest())
		return c.coordinator() == to
	})
	time.Sleep(time.Second) // it has loaded its partition
}

// afterOneWrite runs a test with a TV1 producer whose open transaction has the value "first".
func afterOneWrite(t *testing.T, test func(t *testing.T, c *txnCluster, p *txnProducer)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		p := c.newProducer("p", false)
		p.write(0, "first")
		time.Sleep(time.Second)
		test(t, c, p)
	})
}

func TestAProducerKeepsItsConnectionsWhenItsCoordinatorMoves(t *testing.T) {
	afterOneWrite(t, func(t *testing.T, c *txnCluster, p *txnProducer) {
		other := c.dial(c.Broker(3-c.coordinator().ID).Name + ":9092")
		for _, value := range []string{"second", "third", "aborted"} {
			c.moveCoordinator()
			p.conn, other = other, p.conn
			wantError(t, "EndTxn", p.end(true), nil)
			p.write(0, value)
		}
		began := time.Now()
		wantError(t, "EndTxn", p.end(false), nil)
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("EndTxn took %v; only the first request after a move may wait", took)
		}
		c.wantCommitted("first", "second", "third")
	})
}

// The producer retries at the same broker, and the old connection stays open (I28).
func TestALateEndTxnIsRecognizedAfterTheCoordinatorHasReturned(t *testing.T) {
	afterOneWrite(t, func(t *testing.T, c *txnCluster, p *txnProducer) {
		givenUp := p.conn
		p.reconnect()
		wantError(t, "the retry", p.end(true), nil)
		p.write(0, "aborted")
		c.moveCoordinator()
		c.moveCoordinator()
		if resp, err := givenUp.Request(t.Context(), p.endRequest(true)); err == nil {
			t.Fatalf("the late request got %+v, and its connection stays open", resp)
		}
		wantError(t, "EndTxn", p.end(false), nil)
		c.wantCommitted("first")
	})
}

// The producer retries at another broker, so only the end of the connection shows that the request is late (I28).
func TestALateEndTxnIsDroppedWithItsConnection(t *testing.T) {
	afterOneWrite(t, func(t *testing.T, c *txnCluster, p *txnProducer) {
		givenUp := p.conn
		c.moveCoordinator()
		p.reconnect()
		wantError(t, "the retry", p.end(true), nil)
		p.write(0, "aborted")
		c.moveCoordinator()
		roundTrip, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // its end closes the connection
		defer cancel()
		if resp, err := givenUp.Request(roundTrip, p.endRequest(true)); err == nil {
			t.Fatalf("the late request got %+v", resp)
		}
		time.Sleep(time.Second)
		p.reconnect()
		wantError(t, "EndTxn", p.end(false), nil)
		c.wantCommitted("first")
	})
}
