package identity

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Files in the data directory. See docs/internals/formats/quorum-meta.md.
const (
	MetaFile   = "meta"
	HistoryDir = "history"
	planFile   = "plan"
	// metaFormat is the version of both files. Development builds wrote the lower ones.
	metaFormat = 4
	// fileBytesMax limits both files. See planBytesMax.
	fileBytesMax = 256 << 10
)

// Magic numbers of the two files.
const (
	metaMagic = "SKQM"
	planMagic = "SKQP"
)

// meta is the content of the meta file. The first start writes the node id and directory id. The commit adds the plan
// and the store's pin. The file is written again when the cluster's level rises.
type meta struct {
	NodeID int32 `json:"node_id"`
	// Directory is the hash of a random [Key]. A wiped disk gets a new one, so it cannot vote as the old member.
	Directory fsm.UUID `json:"-"`
	// Plan is nil before init.
	Plan *Plan `json:"plan,omitempty"`
	// Level is the cluster's level of skiff.version, if it was raised above the plan's.
	Level int32 `json:"level,omitempty"`
	// Store is zero before init.
	Store raftstore.Pin `json:"-"`

	// The JSON forms of Directory and Store.
	DirectoryText string `json:"directory_id"`
	StoreText     string `json:"store_id,omitempty"`
	StoreFormat   byte   `json:"store_format,omitempty"`
}

func (m *meta) formatted() bool { return m.Plan != nil }

func (m *meta) self() transport.PeerID {
	return transport.PeerID{NodeID: m.NodeID, Directory: m.Directory}
}

// prepared is the content of the plan file.
type prepared struct {
	Plan Plan `json:"plan"`
	// Committing is the commit point. Once it is set, every start tries to complete the plan.
	Committing bool `json:"committing"`
	// Replaces is the id of the plan in the meta file, if this plan recovers a formatted directory in place.
	Replaces string `json:"replaces,omitempty"`
}

// loadMeta reads the meta file. It returns nil for a new directory.
func loadMeta(dir string) (*meta, error) {
	path := filepath.Join(dir, MetaFile)
	m := new(meta)
	switch err := readJSON(path, metaMagic, m); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, refuseOrphans(dir)
	case err != nil:
		return nil, err
	}
	if err := m.parse(); err != nil {
		return nil, exit.Refused("restore the file from a backup, "+exit.OrLeaveStopped, "%s: %w", path, err)
	}
	return m, nil
}

// refuseOrphans fails if a directory without a meta file contains other node data.
func refuseOrphans(dir string) error {
	for _, name := range []string{raftstore.DirName, planFile} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return exit.Refused("mount the volume that has the file, "+exit.OrLeaveStopped,
				"%s is missing but %s exists: cannot determine which node the data belongs to",
				filepath.Join(dir, MetaFile), filepath.Join(dir, name))
		}
	}
	return nil
}

// parse fills Directory and Store from their JSON forms.
func (m *meta) parse() (err error) {
	if m.Directory, err = fsm.ParseUUID(m.DirectoryText); err != nil {
		return fmt.Errorf("directory_id: %w", err)
	}
	if m.Plan == nil {
		return nil
	}
	if err := m.Plan.check(); err != nil {
		return err
	}
	m.Store = raftstore.Pin{Format: m.StoreFormat}
	if m.Store.UUID, err = fsm.ParseUUID(m.StoreText); err != nil {
		return fmt.Errorf("store_id: %w", err)
	}
	return nil
}

func (m *meta) save(dir string) error {
	m.DirectoryText = m.Directory.String()
	if m.formatted() {
		m.StoreText, m.StoreFormat = m.Store.UUID.String(), m.Store.Format
	}
	return writeJSON(filepath.Join(dir, MetaFile), metaMagic, metaFormat, m)
}

// loadPlan reads the plan file. It returns nil if the file does not exist.
func loadPlan(dir string) (*prepared, error) {
	path := filepath.Join(dir, planFile)
	p := new(prepared)
	switch err := readJSON(path, planMagic, p); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	}
	if err := p.Plan.check(); err != nil {
		return nil, exit.Refused("remove the file and repeat the init", "%s: %w", path, err)
	}
	return p, nil
}

func (p *prepared) save(dir string) error {
	return writeJSON(filepath.Join(dir, planFile), planMagic, metaFormat, p)
}

func readJSON(path, magic string, into any) error {
	const fix = "restore the file from a backup, " + exit.OrLeaveStopped
	version, payload, err := disk.ReadSealed(path, magic, fileBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil {
		return exit.Refused(fix, "%w", err)
	}
	if version < metaFormat && (magic == metaMagic || magic == planMagic) {
		return exit.Refused(fsm.DevelopmentBuildFix, "%s %w; nothing was touched", path, fsm.ErrDevelopmentBuild)
	}
	if err := refuseNewerLevel(path, payload); err != nil {
		return err
	}
	if version > metaFormat {
		return exit.Refused("run the newer Skiff version that wrote this directory",
			"%s has format %d; this version supports up to %d", path, version, metaFormat)
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return exit.Refused(fix, "%s: %w", path, err)
	}
	return nil
}

func writeJSON(path, magic string, version uint32, from any) error {
	payload, err := json.MarshalIndent(from, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	return disk.WriteSealed(path, magic, version, append(payload, '\n'))
}

const (
	// propertiesFile is where `kafka-metadata-quorum.sh add-controller` looks for the directory id (KIP-853).
	propertiesFile = "meta.properties"
	// propertiesHeader distinguishes the file from one that Kafka has written.
	propertiesHeader = "# Written by Skiff for Kafka's tools. Changes have no effect.\n"
)

// properties returns the identity in Kafka's format. Version 1 requires a cluster id, so an empty node uses version 0.
func (m *meta) properties() string {
	if !m.formatted() {
		return fmt.Sprintf("%sversion=0\nbroker.id=%d\ndirectory.id=%s\n", propertiesHeader, m.NodeID, m.Directory)
	}
	return fmt.Sprintf("%sversion=1\nnode.id=%d\ndirectory.id=%s\ncluster.id=%s\n",
		propertiesHeader, m.NodeID, m.Directory, m.Plan.ClusterID)
}

// updateProperties keeps meta.properties equal to the meta file. The node does not need the file, so a failure, for
// example on a full disk, is only logged.
func (d *Directory) updateProperties() {
	path := filepath.Join(d.cfg.DataDir, propertiesFile)
	if err := writeProperties(path, d.meta.properties()); err != nil {
		d.cfg.Logger.Warn("could not write the directory id for Kafka's tools", "path", path, "error", err)
	}
}

func writeProperties(path, content string) error {
	switch old, err := disk.ReadFile(path, fileBytesMax); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case string(old) == content:
		return nil
	case !strings.HasPrefix(string(old), propertiesHeader):
		return errors.New("the file exists and was not written by Skiff")
	}
	return disk.WriteFileAtomic(path, []byte(content), 0o600)
}
