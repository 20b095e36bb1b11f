package metadata

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// ReadImage returns the metadata stored in dir. It is read-only, so tools can use it while the broker runs.
//
// If the log is damaged or has a gap, trouble describes that and img is the last image before it. A torn final write is
// ignored.
func ReadImage(dir string) (img *fsm.Image, trouble, err error) {
	s := &store{dir: dir, logger: hclog.NewNullLogger()}
	images, logs, err := s.list()
	if err != nil {
		return nil, nil, err
	}
	img, skipped, err := s.newestImage(images)
	if err != nil {
		return nil, nil, err
	}
	if img == nil {
		return nil, nil, fmt.Errorf("%s has no readable metadata snapshot: %w", dir, cmp.Or(skipped, os.ErrNotExist))
	}
	for i, n := range logs {
		if n.lineage != img.Lineage().ID.Number {
			continue
		}
		if n.next > img.NextOffset() {
			return img, fmt.Errorf("%s: metadata offsets %d to %d are missing before this file",
				s.path(n.String()), img.NextOffset(), n.next-1), nil
		}
		img, err = foldFile(img, s.path(n.String()))
		if err != nil && (i+1 < len(logs) || !errors.Is(err, errTorn)) {
			return img, fmt.Errorf("%s: %w", s.path(n.String()), err), nil
		}
	}
	return img, nil, nil
}

// foldFile folds the entries of one file that img does not have yet.
func foldFile(img *fsm.Image, path string) (*fsm.Image, error) {
	file, err := os.Open(path)
	if err != nil {
		return img, err
	}
	defer file.Close()
	header := make([]byte, logHeaderSize)
	n, err := io.ReadFull(file, header)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return img, err
	}
	h, err := parseLogHeader(header[:n])
	if err != nil {
		return img, err
	}
	if h.lineage != img.Lineage().ID {
		return img, fmt.Errorf("the log file belongs to lineage %s, but the snapshot to %s", h.lineage, img.Lineage().ID)
	}
	return foldFrames(img, &frameReader{r: bufio.NewReaderSize(file, 1<<16)})
}

// ReadLog calls each for every entry of the metadata log in dir, oldest first. It is read-only and meant for tools. It
// skips the rest of a damaged file, continues with the next, and returns all such errors at the end.
func ReadLog(dir string, each func(file string, e *controllerv1.EntryApplied) error) error {
	s := &store{dir: dir}
	_, logs, err := s.list()
	if err != nil {
		return err
	}
	var damage error
	for _, n := range logs {
		stopped, err := readLogFile(s.path(n.String()), each)
		if err != nil {
			return err
		}
		damage = errors.Join(damage, stopped)
	}
	return damage
}

// readLogFile reads one file. stopped reports damage in the file. err reports an I/O error or an error from each.
func readLogFile(path string, each func(string, *controllerv1.EntryApplied) error) (stopped, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open metadata log: %w", err)
	}
	defer file.Close()
	header := make([]byte, logHeaderSize)
	n, err := io.ReadFull(file, header)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read metadata log: %w", err)
	}
	if _, err := parseLogHeader(header[:n]); err != nil {
		return fmt.Errorf("%s: %w", path, err), nil
	}
	frames := &frameReader{r: bufio.NewReaderSize(file, 1<<16)}
	for {
		switch e, err := frames.next(); {
		case errors.Is(err, io.EOF):
			return nil, nil
		case err != nil:
			return fmt.Errorf("%s at byte %d: %w", path, logHeaderSize+frames.read, err), nil
		default:
			if err := each(filepath.Base(path), e); err != nil {
				return nil, err
			}
		}
	}
}
