package explain

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// hold sets a broker's hold.
func (c *cluster) hold(id int32, h metadatav1.BrokerHold, fenced *bool, why string) {
	c.t.Helper()
	b, _ := c.img.Broker(id)
	c.fold(why, &metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
		BrokerId: id, BrokerEpoch: b.Epoch, Fenced: fenced, Hold: h.Enum(),
	}}})
}

// The only advice is `skiff broker resume`, because nothing that the process does can help.
func TestABrokerThatIsHeldFenced(t *testing.T) {
	c := newCluster(t)
	c.hold(4, metadatav1.BrokerHold_BROKER_HOLD_FENCED, proto.Bool(true), "broker 4 was fenced by request")
	want(t, Broker(c.f, 4), false, []string{"an operator has fenced broker 4"}, []string{"skiff broker resume 4"})
}

func TestABrokerThatIsDrained(t *testing.T) {
	c := newCluster(t)
	c.hold(4, metadatav1.BrokerHold_BROKER_HOLD_DRAINED, nil, "broker 4 was drained by request")
	want(t, Broker(c.f, 4), false, []string{"an operator has drained broker 4: it gets no new replicas"},
		[]string{"skiff broker resume 4"})
}

// A broker that lost all its directories must be restarted.
func TestABrokerWithoutDirectories(t *testing.T) {
	c := newCluster(t)
	c.fence(4, true, "all log directories of broker 4 failed")
	c.f.Fencings[len(c.f.Fencings)-1].Reason.Code = directoryFailed
	want(t, Broker(c.f, 4), false, []string{"all log directories of broker 4 failed"},
		[]string{"restart it with a working log directory", "skiff broker remove 4"})
}

func TestAPartitionThatADrainedBrokerDoesNotLead(t *testing.T) {
	c := newCluster(t)
	c.hold(1, metadatav1.BrokerHold_BROKER_HOLD_DRAINED, nil, "broker 1 was drained by request")
	c.fold("broker 1 was drained by request", change(func(p *metadatav1.PartitionChange) { p.Leader = proto.Int32(2) }))
	want(t, c.partition(), false, []string{"leader 2 is not the preferred leader 1"},
		[]string{"an operator has drained broker 1; run skiff broker resume 1 to let it lead again"})
}

// The broker is alive, so the explanation must name the directory.
func TestAPartitionInAFailedDirectory(t *testing.T) {
	c := newCluster(t)
	lost := fsm.UUID{0xd0, 15: 1}
	c.fold("", change(func(p *metadatav1.PartitionChange) {
		p.Isr, p.Directories = idList(1), &metadatav1.DirectoryIDs{Uuids: [][]byte{lost.Bytes(), make([]byte, 16), make([]byte, 16)}}
	}))
	c.fold("a log directory of broker 1 failed", change(func(p *metadatav1.PartitionChange) { p.Leader = proto.Int32(-1) }))
	e := c.partition()
	if e.Needs[0] != "broker 1 must come back: its log directory "+lost.String()+" on broker 1 is offline" {
		t.Errorf("needs %q", e.Needs)
	}
	if e.Needs[1] != "or elect the longest log of brokers [2 3], and lose the records that it lacks: skiff elect --unclean orders-0" {
		t.Errorf("needs %q", e.Needs)
	}
}
