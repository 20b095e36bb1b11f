package identity

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/disk"
	"github.com/skiffmq/skiff/quorum/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Files of a node's directory. docs/formats/quorum-meta.md describes meta and plan.
const (
	MetaFile = "meta"
	planFile = "plan"
	// metaFormat is the newest version of both files; a reader that meets a newer one refuses. Version 2 knows plans
	// with a snapshot, and a file without one is still written as version 1.
	metaFormat = 2
	// fileBytesMax bounds both files: a plan of 100 voters has some 20 KiB.
	fileBytesMax = 256 << 10
)

// Kinds of small file, as their envelope names them.
const (
	metaMagic = "SKQM"
	planMagic = "SKQP"
)

// meta is who a directory is. It is written at the first start, with a directory uuid and nothing else, and once more
// when init commits; after that it never changes.
type meta struct {
	// NodeID of the node that owns the directory.
	NodeID int32 `json:"node_id"`
	// Directory is made at the first start.
	Directory fsm.UUID `json:"-"`
	// Plan is what init made of the node; nil before.
	Plan *Plan `json:"plan,omitempty"`
	// Store pins the raft store; its zero value before init.
	Store raftstore.Pin `json:"-"`

	// The forms of the uuids in the file.
	DirectoryText string         `json:"directory_id"`
	StoreKind     raftstore.Kind `json:"store_kind,omitempty"`
	StoreText     string         `json:"store_id,omitempty"`
	StoreFormat   byte           `json:"store_format,omitempty"`
}

// formatted tells that the node has been initialised.
func (m *meta) formatted() bool { return m.Plan != nil }

// self is who the node is for Raft.
func (m *meta) self() transport.PeerID {
	return transport.PeerID{NodeID: m.NodeID, Directory: m.Directory}
}

// prepared is the content of the plan file.
type prepared struct {
	Plan Plan `json:"plan"`
	// Committing is set when the commit has begun: from then on it is completed at every start until meta is written.
	Committing bool `json:"committing"`
}

// loadMeta reads the meta file of dir; nil if there is none. What else is in a directory without one is refused.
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

// refuseOrphans refuses a directory that has a node's data and no identity.
func refuseOrphans(dir string) error {
	for _, name := range []string{raftstore.DirName, planFile} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return exit.Refused("mount the volume that has the file, "+exit.OrLeaveStopped,
				"%s is missing but %s exists: the directory has lost its identity", filepath.Join(dir, MetaFile), filepath.Join(dir, name))
		}
	}
	return nil
}

// parse turns the texts of the file into values.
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
	m.Store = raftstore.Pin{Kind: m.StoreKind, Format: m.StoreFormat}
	if m.Store.UUID, err = fsm.ParseUUID(m.StoreText); err != nil {
		return fmt.Errorf("store_id: %w", err)
	}
	return nil
}

func (m *meta) save(dir string) error {
	m.DirectoryText = m.Directory.String()
	if m.formatted() {
		m.StoreKind, m.StoreText, m.StoreFormat = m.Store.Kind, m.Store.UUID.String(), m.Store.Format
	}
	return writeJSON(filepath.Join(dir, MetaFile), metaMagic, m.Plan.format(), m)
}

// loadPlan reads the plan file of dir; nil if there is none.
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
	return writeJSON(filepath.Join(dir, planFile), planMagic, p.Plan.format(), p)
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
	if version > metaFormat {
		return exit.Refused("start the newer version again", "%s has format %d, this version knows up to %d", path, version, metaFormat)
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return exit.Refused(fix, "%s: %w", path, err)
	}
	return nil
}

// format is the version of a file that holds the plan, or none.
func (p *Plan) format() uint32 {
	if p != nil && p.Snapshot != nil {
		return metaFormat
	}
	return 1
}

func writeJSON(path, magic string, version uint32, from any) error {
	payload, err := json.MarshalIndent(from, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	return disk.WriteSealed(path, magic, version, append(payload, '\n'))
}

// NewUUID gives a random uuid (RFC 9562 version 4).
func NewUUID() (u fsm.UUID) {
	rand.Read(u[:]) // never fails: crypto/rand ends the process instead
	u[6] = u[6]&0x0f | 0x40
	u[8] = u[8]&0x3f | 0x80
	return u
}
