package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// Only broker 3 has a small disk. It follows two partitions of the mirror, and leads one.
func TestAFirstCopyThatFillsADiskRefusesNoProducer(t *testing.T) {
	t.Parallel()
	harness.NeedDisks(t, harness.Ext4)
	dir, files := harness.NewDir(t), t.TempDir()
	old := &fullCluster{t: t, Cluster: harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})}
	c := &fullCluster{t: t, disks: harness.MountDisks(t, dir, harness.Ext4, 64<<20, "b3")}
	file, ballast := filepath.Join(files, "old.properties"), filepath.Join(c.disks["b3"].Path(), ballastFile)
	c.must(os.WriteFile(file, []byte("bootstrap.servers="+old.BootstrapServers()[0]), 0o600))
	c.Cluster = harness.Start(t, harness.Options{Dir: dir, Controllers: 1, Set: []string{"mirror.config.dir=" + files}})
	c.must(os.WriteFile(ballast, make([]byte, 24<<20), 0o600))
	c.raw = c.client()
	c.admin = kadm.NewClient(c.raw)
	createTopic(t, c.Cluster, "kept", 1, 3)
	c.awaitWrite("kept", patience)

	createTopic(t, old.Cluster, "large", 3, 1)
	const count = 300
	value, records := make([]byte, 100<<10), make([]*kgo.Record, count)
	_, _ = rand.Read(value) // never fails
	for i := range records {
		records[i] = &kgo.Record{Topic: "large", Value: value}
	}
	writer := old.client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.must(writer.ProduceSync(t.Context(), records...).FirstErr())
	_, err := c.Skiff("mirror", "create", "old", "--topics", "large", "--force", "--source-config", file)
	c.must(err)
	harness.Eventually(t, patience, "the mirror waits for space", func() error {
		c.must(c.write("kept"))
		if out, err := c.Skiff("mirror", "status"); !strings.Contains(out, "reserve") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	c.must(c.write("kept"))
	c.must(os.Remove(ballast))
	harness.Eventually(t, patience, "the copy is complete", func() error {
		c.must(c.write("kept"))
		ends, err := c.admin.ListEndOffsets(t.Context(), "large")
		if sum := ends["large"][0].Offset + ends["large"][1].Offset + ends["large"][2].Offset; sum != count {
			return errors.Join(err, fmt.Errorf("%d of %d records are here", sum, count))
		}
		return nil
	})
}
