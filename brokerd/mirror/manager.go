package mirror

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// The defaults of Settings.
const (
	DefaultTopicsInterval = 30 * time.Second
	DefaultGroupsInterval = 10 * time.Second
)

// Settings is what the operator configures on each broker.
type Settings struct {
	// Source reads the file of a mirror. If it is nil, every mirror reports that the broker has no mirror.config.dir.
	Source func(mirror string) (source.Settings, error)
	// TopicsInterval and GroupsInterval say how often topics and group offsets are compared with the source.
	TopicsInterval, GroupsInterval time.Duration
}

// Config configures a Manager. All fields but Settings and ReplicationFactor are required.
type Config struct {
	Settings
	NodeID      int32
	BrokerEpoch func() int64
	// Replica is [replica.Manager.Mirror].
	Replica func(fsm.PartitionID) (replica.Mirror, error)
	// FollowTopics calls the active controller.
	FollowTopics func(context.Context, *controllerv1.FollowTopicsRequest) (*controllerv1.FollowTopicsResponse, error)
	Groups       Coordinator
	// Static has this broker's defaults for topic configs, and ReplicationFactor its default.replication.factor or 0.
	Static            topicconfig.Static
	ReplicationFactor int32
	// Memory bounds the source's responses, and PlainBytesMax the size to which a check decompresses a batch.
	Memory        *source.Memory
	PlainBytesMax int
	// MemoryLimit is that of the process, or 0 if it is unknown. It bounds the partitions that a source can add.
	MemoryLimit int64
	Dial        func(ctx context.Context, address string) (net.Conn, error)
	Logger      hclog.Logger
}

// Manager runs the mirrors of one broker. A broker without a mirror has no goroutine for them.
type Manager struct {
	cfg   Config
	image atomic.Pointer[fsm.Image]
	// life ends with Close, and running has the goroutine of each mirror.
	life    context.Context //nolint:containedctx // it lives as long as the manager
	end     context.CancelFunc
	running sync.WaitGroup

	mu sync.Mutex
	// mu guards mirrors, and orders Close with the start of one.
	mirrors map[string]*mirror
}

// New returns a Manager. Its mirrors start with Apply.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, mirrors: map[string]*mirror{}}
	m.cfg.Groups.Leaders.Copying = m.Copying
	m.life, m.end = context.WithCancel(context.Background())
	return m
}

// Apply takes an image that the replica manager has applied. It does not block.
func (m *Manager) Apply(d *fsm.Delta, img *fsm.Image) {
	m.image.Store(img)
	concerns := func(t fsm.TopicDelta) bool { return img.IsMirrored(t.Name) }
	if !d.Snapshot && len(d.Mirrors)+len(d.TopicMirrors) == 0 && !slices.ContainsFunc(d.Topics, concerns) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, running := range m.mirrors {
		if record, _ := img.Mirror(name); record.SourceClusterID != running.clusterID {
			running.stop()
			delete(m.mirrors, name)
		}
	}
	for record := range img.Mirrors() {
		if running := m.mirrors[record.Name]; running != nil {
			running.notify()
		} else if m.life.Err() == nil {
			ctx, stop := context.WithCancel(m.life)
			started := newMirror(&m.cfg, record, m.image.Load, stop)
			m.mirrors[record.Name] = started
			m.running.Go(func() { started.run(ctx) })
		}
	}
}

// Close stops the mirrors, so that they no longer write to the logs. It may be called more than once.
func (m *Manager) Close() {
	m.mu.Lock()
	m.end()
	m.mu.Unlock()
	m.running.Wait()
}

// Copying reports whether this broker leads a mirrored partition, and its last check and fetch have succeeded. Only
// then do the offsets of the source's groups mean the same records here.
func (m *Manager) Copying(id fsm.PartitionID) (active bool) {
	m.mu.Lock()
	var found *partition
	for _, running := range m.mirrors {
		found = cmp.Or(found, running.partitions.load()[id])
	}
	m.mu.Unlock()
	if found != nil {
		found.update(func(s *progress) { active = s.active })
	}
	return active
}

// Reports returns the last report of each mirror, sorted by name. It waits for neither the disk nor the source.
func (m *Manager) Reports() (list []Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(m.mirrors)) {
		if report := m.mirrors[name].reporter.last.Load(); report != nil {
			list = append(list, *report)
		}
	}
	return list
}
