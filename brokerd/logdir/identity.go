package logdir

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// The identity file and the clean-stop marker of a log directory (docs/internals/formats/broker-meta.md).
const (
	metaFile   = "meta"
	metaMagic  = "SBMT"
	cleanFile  = "clean-stop"
	cleanMagic = "SBCS"
	// metaFormat is the version of the meta file. Development builds wrote the lower ones.
	metaFormat   = 3
	cleanFormat  = 1
	metaBytesMax = 64 << 10
)

// meta is the identity of a log directory, like Kafka's meta.properties.
type meta struct {
	// NodeID is the broker that owns the directory.
	NodeID int32 `json:"node_id"`
	// DirectoryID is generated at the first start.
	DirectoryID string `json:"directory_id"`
	// ClusterID is empty until the broker first reaches a quorum. It is stored before the broker registers.
	ClusterID string `json:"cluster_id,omitempty"`
	// Level is the highest level of skiff.version that the broker has seen. It is 0 for the first level.
	Level int32 `json:"level,omitempty"`

	directory fsm.UUID
	path      string
}

// openMeta reads the identity of dir. For an empty directory it creates one and sets fresh.
func openMeta(dir string, nodeID int32) (m *meta, fresh bool, err error) {
	if err := disk.MkdirAll(dir); err != nil {
		return nil, false, exit.Refused(disk.MakeWritableHint()+"; or set log.dirs",
			"cannot create the data directory %s: %w", dir, err)
	}
	m, err = readMeta(dir)
	if errors.Is(err, fs.ErrNotExist) {
		m, err = (&meta{path: filepath.Join(dir, metaFile)}).create(dir, nodeID)
		return m, true, err
	}
	if err != nil {
		return nil, false, err
	}
	return m, false, m.checkNode(nodeID)
}

// readMeta reads the identity of dir. If the file is missing, the error wraps fs.ErrNotExist.
func readMeta(dir string) (*meta, error) {
	m := &meta{path: filepath.Join(dir, metaFile)}
	version, payload, err := disk.ReadSealed(m.path, metaMagic, metaBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &exit.Error{Code: exit.CodeRefused,
			Cause: fmt.Sprintf("%s is missing: %s is not a broker's data directory",
				m.path, dir), Fix: "use a directory from the broker's log.dirs", Err: err}
	case err != nil:
		return nil, refuseMeta(m.path, err)
	}
	if err := refuseUnsupported(m.path, version, payload); err != nil {
		return nil, err
	}
	return m, m.parse(payload)
}

// StoredClusterID returns the cluster id in a broker's log directories, or "" if the broker has never reached a quorum.
// It skips directories that cannot be read, which Open reports.
func StoredClusterID(dirs []string) string {
	for _, dir := range dirs {
		if m, err := readMeta(dir); err == nil && m.ClusterID != "" {
			return m.ClusterID
		}
	}
	return ""
}

func refuseMeta(path string, err error) error {
	return exit.Refused("restore the file from a backup, or start with an empty directory and let the replicas be copied again", "%s: %w", path, err)
}

func (m *meta) parse(payload []byte) error {
	d := json.NewDecoder(bytes.NewReader(payload))
	d.DisallowUnknownFields()
	err := d.Decode(m)
	if err == nil {
		m.directory, err = fsm.ParseUUID(m.DirectoryID)
	}
	if err != nil {
		return refuseMeta(m.path, err)
	}
	return nil
}

func (m *meta) checkNode(nodeID int32) error {
	if m.NodeID != nodeID {
		return exit.Refused(fmt.Sprintf("set node.id=%d, or log.dirs to the directory of broker %d", m.NodeID, nodeID),
			"%s belongs to broker %d, this process is configured as broker %d", m.path, m.NodeID, nodeID)
	}
	return nil
}

// create writes a new identity. It fails if the directory holds replicas, because their owner is unknown.
func (m *meta) create(dir string, nodeID int32) (*meta, error) {
	for _, sub := range []string{stray.PartitionsDir, stray.Dir} {
		if entries, err := os.ReadDir(filepath.Join(dir, sub)); err == nil && len(entries) > 0 {
			return nil, exit.Refused("mount the volume that has the file, or move the directory away and start with an empty one",
				"%s is missing but %s holds replicas: the directory has lost its identity", m.path, filepath.Join(dir, sub))
		}
	}
	m.NodeID, m.directory = nodeID, fsm.RandomUUID(rand.Reader)
	return m, m.save()
}

// pin stores the cluster id. It fails if a different one is already stored.
func (m *meta) pin(clusterID string) error {
	if m.ClusterID == clusterID {
		return nil
	}
	if m.ClusterID != "" {
		return m.otherCluster(clusterID)
	}
	m.ClusterID = clusterID
	err := m.save()
	if err != nil {
		m.ClusterID = "" // so that the next attempt writes again
	}
	return err
}

func (m *meta) otherCluster(clusterID string) error {
	return exit.Refused("correct controller.quorum.bootstrap.servers, or set log.dirs to a directory of that cluster",
		"%s belongs to cluster %s, the quorum is cluster %s", m.path, m.ClusterID, clusterID)
}

func (m *meta) save() error {
	m.DirectoryID = m.directory.String()
	payload, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", m.path, err)
	}
	if err := disk.WriteSealed(m.path, metaMagic, metaFormat, append(payload, '\n')); err != nil {
		return exit.Refused(disk.MakeWritableHint(), "cannot write %s: %w", m.path, err)
	}
	return nil
}

// ReadNodeID returns the id of the broker that owns the log directory dir. The broker may be running.
func ReadNodeID(dir string) (int32, error) {
	m, err := readMeta(dir)
	if err != nil {
		return 0, err
	}
	return m.NodeID, nil
}

// RaiseLevel stores a higher level in the meta file. That invalidates the boot mark, so it writes the mark again. A
// crash in between counts as a power failure, which is safe.
func (d *Dir) RaiseLevel(level int32, bootID string) error {
	if level <= d.meta.Level {
		return nil
	}
	d.meta.Level = level
	if err := d.meta.save(); err != nil || d.intactSince == UnknownEpoch {
		return err
	}
	since := d.intactSince
	d.intactSince = UnknownEpoch // until the new mark is on disk
	return d.markBoot(bootID, since)
}

// refuseUnsupported fails if a meta file has a level or a version that this build does not support. It ignores all
// other fields, because a newer build may have added some.
func refuseUnsupported(path string, version uint32, payload []byte) error {
	if version < metaFormat {
		return exit.Refused(fsm.DevelopmentBuildFix, "%s %w; nothing was touched", path, fsm.ErrDevelopmentBuild)
	}
	const fix = "start the newer version again"
	var file meta
	if json.Unmarshal(payload, &file) == nil {
		if err := fsm.CheckReadable(file.Level); err != nil {
			return exit.Refused(fix, "%s %v; nothing was touched", path, err)
		}
	}
	if version > metaFormat {
		return exit.Refused(fix, "%s has format %d, but this version supports only up to %d", path, version, metaFormat)
	}
	return nil
}
