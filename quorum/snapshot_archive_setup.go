package quorum

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/archive"
)

// Defaults for ArchiveConfig.
const (
	DefaultArchiveInterval = time.Hour
	DefaultArchiveCount    = 48
)

// ArchiveConfig configures periodic snapshot backups.
type ArchiveConfig struct {
	// Dir is the archive directory. Empty disables archiving.
	Dir string
	// Interval is the time between snapshots. Zero selects the default.
	Interval time.Duration
	// RetentionCount is how many files to keep. Zero selects the default, and a negative value keeps all.
	RetentionCount int
	// RetentionAge is how long to keep a file. Zero or less means no limit.
	RetentionAge time.Duration
}

func (c ArchiveConfig) withDefaults() ArchiveConfig {
	if c.Interval <= 0 {
		c.Interval = DefaultArchiveInterval
	}
	if c.RetentionCount == 0 {
		c.RetentionCount = DefaultArchiveCount
	}
	return c
}

// newArchive returns nil if archiving is disabled.
func (m *member) newArchive() *archive.Archive {
	c := m.local.cfg.Archive
	if c.Dir == "" {
		return nil
	}
	return archive.New(archive.Config{
		Dir: c.Dir, NodeID: m.local.self.NodeID, Interval: c.Interval,
		RetentionCount: max(c.RetentionCount, 0), RetentionAge: c.RetentionAge,
		Image: m.imageToArchive, Logger: m.local.logger.Named("archive"),
	})
}

// imageToArchive returns the current image, or nil before the first controller is active. It fails if the image cannot
// be trusted.
func (m *member) imageToArchive() (*fsm.Image, error) {
	if f := m.machine.fault.Load(); f != nil {
		return nil, f
	}
	img := m.machine.image.Load()
	if img == nil || img.ClaimOffset() < 0 {
		return nil, nil
	}
	return img, nil
}

// addArchive adds the archive's metrics. They are 0 if archiving is disabled.
func (g *gauges) addArchive() {
	g.add("skiff_snapshot_archive_enabled", "1 if snapshot archiving is enabled.", func(_ *Node, s Status) float64 { return boolValue(s.Archive != nil) })
	g.add("skiff_snapshot_archive_failing", "1 when the last attempt to archive a snapshot failed.",
		archiveValue(func(s *archive.Status) float64 { return boolValue(s.Failing) }))
	g.add("skiff_snapshot_archive_last_success_timestamp_seconds",
		"Unix time of the last successful archive run; 0 if there was none since the node started.",
		archiveValue(func(s *archive.Status) float64 { return unixSeconds(s.LastSuccess) }))
	g.add("skiff_snapshot_archive_last_error_timestamp_seconds",
		"Unix time of the last failed archive run; 0 if there was none since the node started.",
		archiveValue(func(s *archive.Status) float64 { return unixSeconds(s.LastErrorAt) }))
	g.add("skiff_snapshot_archive_metadata_offset", "Metadata offset of the newest archived snapshot.",
		archiveValue(func(s *archive.Status) float64 { return float64(s.LastOffset) }))
	g.count("skiff_snapshot_archive_written_total", "Snapshots written to the archive.",
		archiveValue(func(s *archive.Status) float64 { return float64(s.Written) }))
	g.count("skiff_snapshot_archive_removed_total", "Snapshots removed from the archive by retention.",
		archiveValue(func(s *archive.Status) float64 { return float64(s.Removed) }))
	g.count("skiff_snapshot_archive_failures_total", "Failed attempts to archive a snapshot.",
		archiveValue(func(s *archive.Status) float64 { return float64(s.Failures) }))
}

func archiveValue(read func(*archive.Status) float64) func(*Node, Status) float64 {
	return func(_ *Node, s Status) float64 {
		if s.Archive == nil {
			return 0
		}
		return read(s.Archive)
	}
}

func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1e3
}
