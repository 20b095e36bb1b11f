package cli

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestDoctorReportsRecordsThatWereGivenUpUntilThePurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, map[string]*string{"unclean.leader.election.enable": new("true")})
		long, short := c.Brokers[0], c.Brokers[1]
		produce(t, c, "orders", 0, []byte("kept"))
		c.Await("both replicas to have the record", func() bool {
			return long.Status().Replicas.BytesCopied+short.Status().Replicas.BytesCopied > 0
		})
		c.Crash(short)
		c.AwaitISR("orders", 0, long.ID)
		produce(t, c, "orders", 0, []byte("given up"))
		c.Crash(long)
		c.Start(short)
		c.AwaitISR("orders", 0, short.ID)
		checkDoctor(t, c, finding.NodeDown, "broker 1", "the election of orders-0",
			"gave up any records from offset 1 on", "1 partitions got their current leader in an unclean")
		if code, list, stderr := purge(t, short.Dir, "--given-up", "--yes"); code != exit.CodeOK || len(list) != 1 {
			t.Fatalf("exit %d, %+v, %s", code, list, stderr)
		}
		c.Start(long)
		c.AwaitISR("orders", 0, 1, 2)
		checkDoctor(t, c, finding.GivenUp, "skiff log dump "+long.Dir, "the election of orders-0",
			"gave up offsets 1 to 1", "broker 1 has kept them")
		if code, list, stderr := purge(t, long.Dir, "--given-up", "--yes"); code != exit.CodeOK || len(list) != 1 {
			t.Fatalf("exit %d, %+v, %s", code, list, stderr)
		}
		checkDoctor(t, c, "", "")
	})
}

func produce(t *testing.T, c *brokerdtest.Cluster, topic string, partition int32, value []byte) {
	t.Helper()
	cl := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	defer cl.Close()
	err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: value}).FirstErr()
	if err != nil {
		t.Fatal(err)
	}
}
