package replica

import (
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// images is the metadata on which the other parts decide. Only Manager.Apply stores an image. The methods take no lock.
type images struct {
	// trusted, static and lagMax are Config.Trusted, Config.Static and Config.LagMax.
	trusted func() bool
	static  topicconfig.Static
	lagMax  time.Duration

	// applied is the image that all roles reflect. During Apply, latest is one delta ahead of it. Both begin as nil.
	latest, applied atomic.Pointer[fsm.Image]
	// lastSettings is the last result of settingsOf.
	lastSettings atomic.Pointer[topicSettings]
}

// mayDelete reports whether retention, compaction and the purge of strays may run (I22). A restore stops them as soon
// as Apply starts. A confirmation counts only when Apply has finished. Until then the strays have their old ages, and
// the partitions may have the restored retention.ms that the operator corrected before confirming.
func (i *images) mayDelete() bool {
	applied, latest := i.applied.Load(), i.latest.Load()
	return applied != nil && applied.Confirmed() && latest.Confirmed() &&
		applied.Lineage().ID == latest.Lineage().ID && i.trusted()
}

// newView captures the current time and metadata for the leader's decisions.
func (i *images) newView(s topicconfig.Settings) view {
	img := i.latest.Load()
	return view{now: time.Now(), lag: i.lagMax, minISR: int(s.MinInSyncReplicas), member: func(id int32) (int64, bool) {
		b, ok := img.Broker(id)
		if !ok {
			return noEpoch, false
		}
		return b.Epoch, b.Active()
	}}
}

// directoryState reports whether a broker's log directory is online, and writable, in the current metadata.
func (i *images) directoryState(broker int32, directory fsm.UUID) (online, writable bool) {
	return directoryState(i.latest.Load(), broker, directory)
}

func directoryState(img *fsm.Image, broker int32, directory fsm.UUID) (online, writable bool) {
	b, ok := img.Broker(broker)
	return ok && b.Online(directory), ok && !b.Unwritable(directory)
}

// withoutLeader reports whether a partition has no leader in the metadata.
func (i *images) withoutLeader(id fsm.PartitionID) bool {
	p, ok := i.latest.Load().Partition(id)
	return ok && p.Leader == noLeader
}

// topicSettings are the settings of a topic in an image. topic is empty for all topics without configs of their own.
type topicSettings struct {
	img   *fsm.Image
	topic string
	*topicconfig.Settings
}

// settingsOf returns a topic's settings. Computing them takes longer than a change of role, so it keeps the last
// result. A delta lists the partitions of a topic together.
func (i *images) settingsOf(img *fsm.Image, topic string) *topicconfig.Settings {
	key := topic
	if len(img.Configs(fsm.TopicResource(topic))) == 0 && !img.IsMirrored(topic) {
		key = ""
	}
	last := i.lastSettings.Load()
	if last == nil || last.img != img || last.topic != key {
		last = &topicSettings{img: img, topic: key, Settings: new(topicconfig.Of(img, i.static, topic))}
		i.lastSettings.Store(last)
	}
	return last.Settings
}
