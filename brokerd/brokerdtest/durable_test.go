package brokerdtest_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// cachingDisk wraps the real file system. It records how much of each segment is synced, and makes those syncs slow.
type cachingDisk struct {
	vfs.OSFS

	mu sync.Mutex
	// mu guards the following.
	synced map[string]int64
	syncs  int
	delay  time.Duration
	// noFiles makes SyncDir fail as if the process had no file descriptor left.
	noFiles atomic.Bool
}

// Open implements vfs.FS.
func (d *cachingDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.OSFS.Open(name, create)
	if err != nil || filepath.Ext(name) != ".log" {
		return f, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.synced[name]; !known {
		d.synced[name] = 0
	}
	return cachedSegment{f, d, name}, nil
}

// SyncDir implements vfs.FS.
func (d *cachingDisk) SyncDir(dir string) error {
	if d.noFiles.Load() {
		return syscall.EMFILE
	}
	return d.OSFS.SyncDir(dir)
}

func (d *cachingDisk) setDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
}

func (d *cachingDisk) state() (synced map[string]int64, syncs int, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.synced), d.syncs, d.delay
}

type cachedSegment struct {
	vfs.File
	disk *cachingDisk
	name string
}

// Sync implements vfs.File. It covers only what was written before it began.
func (f cachedSegment) Sync() error {
	size, err := f.Size()
	_, _, delay := f.disk.state()
	time.Sleep(delay)
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.synced[f.name] = size
	f.disk.syncs++
	return err
}

// durableCluster has three brokers, each with a cachingDisk.
type durableCluster struct {
	*brokerdtest.Cluster
	disks map[int32]*cachingDisk
	boot  string
}

func newDurableCluster(t *testing.T, defaults topicconfig.Static) *durableCluster {
	return newClusterWithDisks(t, defaults, replica.JournalConfig{})
}

// newJournalCluster returns a cluster whose brokers create a small journal after their second fsync.
func newJournalCluster(t *testing.T) *durableCluster {
	return newClusterWithDisks(t, nil, replica.JournalConfig{Bytes: 1 << 20, AfterFlushes: 2})
}

func newClusterWithDisks(t *testing.T, defaults topicconfig.Static, journal replica.JournalConfig) *durableCluster {
	c := &durableCluster{disks: map[int32]*cachingDisk{}, boot: "first boot"}
	c.Cluster = brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
		c.disks[cfg.NodeID] = &cachingDisk{synced: map[string]int64{}, delay: 10 * time.Millisecond}
		cfg.BootID, cfg.Topics, cfg.LogFS, cfg.Journal = c.boot, defaults, c.disks[cfg.NodeID], journal
	})
	return c
}

// cutPower is like powerOff, and then starts the brokers again.
func (c *durableCluster) cutPower(t *testing.T) (least, most int64) {
	t.Helper()
	least, most = c.powerOff(t)
	for _, b := range c.Brokers {
		c.Start(b)
	}
	return least, most
}

// powerOff stops all brokers, and drops what was not synced at this moment. It returns the smallest and the largest
// number of bytes that a broker kept in its segments.
func (c *durableCluster) powerOff(t *testing.T) (least, most int64) {
	t.Helper()
	var kept []map[string]int64
	for _, b := range c.Brokers {
		synced, _, _ := c.disks[b.ID].state()
		kept = append(kept, synced)
	}
	least, c.boot = 1<<62, c.boot+" again"
	for i, b := range c.Brokers {
		c.Crash(b)
		var total int64
		for name, size := range kept[i] {
			if err := os.Truncate(name, size); err != nil {
				t.Fatal(err)
			}
			total += size
		}
		least, most = min(least, total), max(most, total)
	}
	time.Sleep(15 * time.Second)
	return least, most
}

func TestAcknowledgedRecordsOfADurableTopicSurviveAPowerCutOfAllBrokers(t *testing.T) {
	t.Parallel()
	for name, setup := range map[string]struct {
		configs  map[string]*string
		defaults topicconfig.Static
		// slow is the index of the replica with the slowest disk. The first one leads.
		slow int
	}{
		"flush.messages":  {configs: map[string]*string{"flush.messages": new("1")}, slow: 0},
		"flush.ms":        {configs: map[string]*string{"flush.ms": new("0")}, slow: 1},
		"broker defaults": {defaults: topicconfig.Static{"log.flush.interval.messages": "1"}, slow: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newDurableCluster(t, setup.defaults)
				c.CreateTopic("t", 1, 3, setup.configs)
				c.disks[c.Partition("t", 0).Replicas[setup.slow]].setDelay(300 * time.Millisecond)
				want := produce(t, c.Client(), "t", 0, 10)
				if least, most := c.cutPower(t); least != most {
					t.Fatalf("I17: the brokers had between %d and %d bytes on disk at the last acknowledgement", least, most)
				}
				same(t, want, consume(t, c.Cluster, "t", len(want)))
			})
		})
	}
}

func TestCommittedOffsetsFollowTheBrokersFlushDefaults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newDurableCluster(t, topicconfig.Static{"log.flush.interval.ms": "0"})
		c.CreateTopic("t", 1, 3, nil)
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, 7, -1)
		if err := kadm.NewClient(c.Client()).CommitAllOffsets(t.Context(), "g", offsets); err != nil {
			t.Fatal(err)
		}
		if least, _ := c.cutPower(t); least == 0 {
			t.Fatal("I23: a broker had nothing on disk when the commit was acknowledged")
		}
	})
}

func TestAcksOneWaitsForTheLeadersDiskAndSharesSyncs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const requests = 20
		c := newDurableCluster(t, nil)
		c.CreateTopic("t", 1, 3, map[string]*string{"flush.messages": new("1")})
		disk := c.disks[c.Partition("t", 0).Leader]
		disk.setDelay(time.Second)
		client := c.Client(kgo.RequiredAcks(kgo.LeaderAck()),
			kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5),
			kgo.ProducerBatchMaxBytes(1024), kgo.ProducerBatchCompression(kgo.NoCompression()))
		var records []*kgo.Record
		var want []string
		for i := range requests {
			want = append(want, fmt.Sprint(i, strings.Repeat(".", 700)))
			records = append(records, &kgo.Record{Topic: "t", Value: []byte(want[i])})
		}
		if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if _, syncs, _ := disk.state(); syncs == 0 || syncs > requests/2 {
			t.Errorf("%d syncs for %d requests, five at a time", syncs, requests)
		}
		for _, d := range c.disks {
			if d != disk {
				d.mu.Lock()
				for name := range d.synced {
					d.synced[name] = 0 // only the leader has promised anything
				}
				d.mu.Unlock()
			}
		}
		c.cutPower(t)
		same(t, want, consume(t, c.Cluster, "t", len(want)))
	})
}

// The topic changes fetchers each time that its config changes.
func TestOtherTopicsDoNotWaitForADurableOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const syncTime = 80 * time.Millisecond
		c := newDurableCluster(t, nil)
		c.CreateTopic("t", 1, 3, nil)
		c.CreateTopic("other", 3, 3, nil)
		for _, d := range c.disks {
			d.setDelay(syncTime)
		}
		client, other := c.Client(kgo.ProducerLinger(0)), c.Client(kgo.ProducerLinger(0),
			kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
		want := produce(t, client, "t", 0, 1)
		produce(t, other, "other", 0, 3)
		for _, value := range []string{"1", "1000", "1"} {
			if _, err := kadm.NewClient(client).AlterTopicConfigs(t.Context(),
				[]kadm.AlterConfig{{Name: "flush.messages", Value: &value}}, "t"); err != nil {
				t.Fatal(err)
			}
			c.AwaitSame()
			want = append(want, produce(t, client, "t", len(want), 2)...)
		}
		stop := produceAlong(t, client, "t")
		for i := range 30 {
			time.Sleep(7 * time.Millisecond)
			began := time.Now()
			if produce(t, other, "other", i, 1); time.Since(began) > syncTime/4 {
				t.Errorf("a record of the other topic took %s; a sync takes %s", time.Since(began), syncTime)
			}
		}
		want = append(want, stop()...)
		c.cutPower(t)
		same(t, want, consume(t, c.Cluster, "t", len(want)))
	})
}
