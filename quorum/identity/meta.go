package identity

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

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
				"%s is missing but %s exists: cannot determine which node the data belongs to", filepath.Join(dir, MetaFile), filepath.Join(dir, name))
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
		return exit.Refused("run the newer Skiff version that wrote this directory", "%s has format %d; this version supports up to %d", path, version, metaFormat)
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
