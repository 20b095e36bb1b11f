package metadata

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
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
			return img, fmt.Errorf("%s: metadata offsets %d to %d are missing before this file", s.path(n.String()), img.NextOffset(), n.next-1), nil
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
