package archive

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// suffix marks a complete file.
const suffix = ".snapshot"

// name is a parsed file name: <lineage number>-<metadata offset>-<lineage uuid>.snapshot. Both numbers are padded to 20
// digits, so that ls lists the oldest file first.
type name struct {
	lineage fsm.LineageID
	// offset is the metadata offset of the image's last record.
	offset int64
}

func nameOf(img *fsm.Image) name { return name{lineage: img.Lineage().ID, offset: img.AppliedOffset()} }

// String returns the file name.
func (n name) String() string {
	return fmt.Sprintf("%020d-%020d-%s%s", n.lineage.Number, n.offset, n.lineage.UUID, suffix)
}

// parseName parses a file name. It returns false for files that do not belong to the archive.
func parseName(text string) (n name, ok bool) {
	const digits, uuidAt = 20, 42
	base, found := strings.CutSuffix(text, suffix)
	if !found || len(base) < uuidAt {
		return n, false
	}
	var err error
	if n.lineage.Number, err = strconv.ParseUint(base[:digits], 10, 64); err != nil {
		return n, false
	}
	if n.offset, err = strconv.ParseInt(base[digits+1:uuidAt-1], 10, 64); err != nil {
		return n, false
	}
	if n.lineage.UUID, err = fsm.ParseUUID(base[uuidAt:]); err != nil {
		return n, false
	}
	return n, n.String() == text
}

type file struct {
	name
	modified time.Time
}

// list returns the archive's files, oldest first. A missing directory counts as empty.
func list(dir string) ([]file, error) {
	entries, err := os.ReadDir(dir)
	if os.IsNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the archive: %w", err)
	}
	var files []file
	for _, entry := range entries {
		n, ok := parseName(entry.Name())
		if !ok || !entry.Type().IsRegular() {
			continue
		}
		info, err := entry.Info()
		if err != nil {
			if os.IsNotExist(err) {
				continue // another node that shares the directory has removed it
			}
			return nil, fmt.Errorf("list the archive: %w", err)
		}
		files = append(files, file{name: n, modified: info.ModTime()})
	}
	slices.SortFunc(files, func(a, b file) int {
		return cmp.Or(cmp.Compare(a.lineage.Number, b.lineage.Number),
			cmp.Compare(a.offset, b.offset), strings.Compare(a.String(), b.String()))
	})
	return files, nil
}

// newestOf returns the newest file of a lineage, or nil.
func newestOf(files []file, lineage fsm.LineageID) *file {
	for i := range slices.Backward(files) {
		if files[i].lineage == lineage {
			return &files[i]
		}
	}
	return nil
}

// unfinished returns the hidden, temporary name under which a node writes the file.
func (n name) unfinished(node int32) string { return fmt.Sprintf(".%s.%d.tmp", n, node) }

// isUnfinished reports whether entry is a temporary file of the given node.
func isUnfinished(entry fs.DirEntry, node int32) bool {
	return strings.HasPrefix(entry.Name(), ".") && strings.HasSuffix(entry.Name(), fmt.Sprintf("%s.%d.tmp", suffix, node))
}

func (a *Archive) path(n name) string { return filepath.Join(a.cfg.Dir, n.String()) }
