package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/disk"
)

// The log-dirs file lists the directories of the previous process (docs/internals/formats/broker-meta.md). It only serves to
// detect a directory that the operator left out.
const (
	knownFile  = "log-dirs"
	knownMagic = "SBLD"
	// knownFormat is the format version. Other versions are rejected.
	knownFormat = 1
)

// knownDirectory is an entry of the log-dirs file.
type knownDirectory struct {
	ID   string `json:"directory_id"`
	Path string `json:"path"`
}

// Remember warns about directories that were removed from log.dirs, and stores the current list. It writes
// no file for a broker that has only ever had one directory.
func (ds *Set) Remember(metadataDir string, logger hclog.Logger) error {
	path := filepath.Join(metadataDir, knownFile)
	before, err := readKnown(path)
	if err != nil {
		logger.Warn("stored list of log directories is unreadable; ignoring it", "error", err)
	}
	now := ds.knownDirectories(before)
	if gone := missing(before, now); len(gone) > 0 {
		logger.Warn("directories were removed from log.dirs; their replicas are offline", "directories", strings.Join(gone, ", "))
	}
	if slices.Equal(before, now) || len(before) == 0 && len(now) == 1 {
		return nil
	}
	payload, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	if err := disk.WriteSealed(path, knownMagic, knownFormat, append(payload, '\n')); disk.IsFull(err) {
		logger.Warn("no space for the list of log directories; the next start writes it", "error", err)
	} else if err != nil {
		return fmt.Errorf("write the list of log directories: %w", err)
	}
	return nil
}

// knownDirectories returns the current list. An unreadable directory keeps the id that its path had before.
func (ds *Set) knownDirectories(before []knownDirectory) []knownDirectory {
	var now []knownDirectory
	for _, d := range ds.List {
		switch {
		case d.meta != nil:
			now = append(now, knownDirectory{ID: d.meta.directory.String(), Path: d.Path})
		default:
			i := slices.IndexFunc(before, func(k knownDirectory) bool { return k.Path == d.Path })
			if i >= 0 {
				now = append(now, before[i])
			}
		}
	}
	return now
}

// missing describes the directories that are in before but not in now. It compares ids, so a moved directory is not
// missing.
func missing(before, now []knownDirectory) []string {
	var gone []string
	for _, k := range before {
		if !slices.ContainsFunc(now, func(n knownDirectory) bool { return n.ID == k.ID }) {
			gone = append(gone, fmt.Sprintf("%s (%s)", k.Path, k.ID))
		}
	}
	return gone
}

// readKnown reads the list. A missing file yields an empty list.
func readKnown(path string) ([]knownDirectory, error) {
	version, payload, err := disk.ReadSealed(path, knownMagic, metaBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", path, err)
	case version != knownFormat:
		return nil, fmt.Errorf("read %s: unsupported format %d, expected %d", path, version, knownFormat)
	}
	var known []knownDirectory
	if err := json.Unmarshal(payload, &known); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return known, nil
}
