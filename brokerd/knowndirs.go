package brokerd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm/disk"
)

// The list of the directories that the last process had, described in docs/formats/broker-meta.md. It is a hint: a directory
// that was taken out of log.dirs is named, and nothing else depends on it.
const (
	knownFile  = "log-dirs"
	knownMagic = "SBLD"
	// knownFormat is the version that is written; a newer one is not read.
	knownFormat = 1
)

// knownDirectory is a directory that the broker has had.
type knownDirectory struct {
	ID   string `json:"directory_id"`
	Path string `json:"path"`
}

// rememberDirectories warns of directories that the last process had and this one has not, and writes down those of this one.
// A broker that has always had one directory has no such file.
func (b *Broker) rememberDirectories() error {
	path := filepath.Join(b.cfg.MetadataDir, knownFile)
	before, err := readKnown(path)
	if err != nil {
		b.logger.Warn("the list of the last process's log directories is unreadable; it is written anew", "error", err)
	}
	now := b.knownDirectories(before)
	if gone := missing(before, now); len(gone) > 0 {
		b.logger.Warn("log directories of this broker are not in log.dirs any more: the replicas in them are offline", "directories", strings.Join(gone, ", "))
	}
	if slices.Equal(before, now) || len(before) == 0 && len(now) == 1 {
		return nil
	}
	payload, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	if err := disk.WriteSealed(path, knownMagic, knownFormat, append(payload, '\n')); err != nil {
		return fmt.Errorf("write the list of log directories: %w", err)
	}
	return nil
}

// knownDirectories are those of this process. One that cannot be read is who it was under its path.
func (b *Broker) knownDirectories(before []knownDirectory) []knownDirectory {
	var now []knownDirectory
	for _, d := range b.directories.list {
		switch {
		case d.meta != nil:
			now = append(now, knownDirectory{ID: d.meta.directory.String(), Path: d.path})
		default:
			i := slices.IndexFunc(before, func(k knownDirectory) bool { return k.Path == d.path })
			if i >= 0 {
				now = append(now, before[i])
			}
		}
	}
	return now
}

// missing words the directories that were known before and are not now; one that was moved is not missing.
func missing(before, now []knownDirectory) []string {
	var gone []string
	for _, k := range before {
		if !slices.ContainsFunc(now, func(n knownDirectory) bool { return n.ID == k.ID }) {
			gone = append(gone, fmt.Sprintf("%s (%s)", k.Path, k.ID))
		}
	}
	return gone
}

// readKnown reads the list; an absent one is empty.
func readKnown(path string) ([]knownDirectory, error) {
	version, payload, err := disk.ReadSealed(path, knownMagic, metaBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", path, err)
	case version != knownFormat:
		return nil, fmt.Errorf("read %s: format %d, this version knows %d", path, version, knownFormat)
	}
	var known []knownDirectory
	if err := json.Unmarshal(payload, &known); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return known, nil
}
