package metadata

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// openStore loads the newest readable image and replays the entries after it. It returns a nil image if the directory
// has no readable one.
func openStore(dir string, logger hclog.Logger) (*store, *fsm.Image, error) {
	if err := disk.MkdirAll(dir); err != nil {
		return nil, nil, fmt.Errorf("make metadata directory: %w", err)
	}
	s := &store{dir: dir, logger: logger}
	if err := s.removeUnfinished(); err != nil {
		return nil, nil, err
	}
	images, logs, err := s.list()
	if err != nil {
		return nil, nil, err
	}
	img, _, err := s.newestImage(images)
	if err != nil || img == nil {
		return s, nil, err
	}
	img, err = s.replay(img, logs)
	return s, img, err
}

// newestImage returns the newest image that passes its checks, or nil and the error of the last one.
func (s *store) newestImage(images []name) (_ *fsm.Image, skipped, _ error) {
	for _, n := range slices.Backward(images) {
		f, err := os.Open(s.path(n.String()))
		if err != nil {
			return nil, nil, fmt.Errorf("open metadata image: %w", err)
		}
		img, err := fsm.ReadSnapshot(bufio.NewReaderSize(f, 1<<16))
		if err := f.Close(); err != nil {
			return nil, nil, fmt.Errorf("close metadata image: %w", err)
		}
		if err == nil {
			return img, nil, nil
		}
		skipped = fmt.Errorf("%s: %w", n, err)
		s.logger.Error("skipping damaged metadata snapshot", "path", f.Name(), "error", err)
	}
	return nil, skipped, nil
}

// replay folds the entries after img and leaves the last log file open for appending.
func (s *store) replay(img *fsm.Image, logs []name) (*fsm.Image, error) {
	for i, n := range logs {
		if n.lineage != img.Lineage().ID.Number ||
			(i+1 < len(logs) && logs[i+1].lineage == n.lineage && logs[i+1].next <= img.NextOffset()) {
			continue
		}
		next, whole, err := s.replayFile(img, s.path(n.String()))
		if err != nil {
			return nil, err
		}
		img = next
		if !whole {
			break
		}
	}
	if s.file == nil {
		return img, s.skipIfFull(s.roll(img))
	}
	return img, nil
}

// replayFile folds one log file and leaves it open. If it finds a bad frame, it truncates the file there and returns
// false.
func (s *store) replayFile(img *fsm.Image, path string) (*fsm.Image, bool, error) {
	if s.file != nil {
		if err := s.file.Close(); err != nil {
			return nil, false, fmt.Errorf("close metadata log: %w", err)
		}
		s.file = nil
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, false, fmt.Errorf("open metadata log: %w", err)
	}
	header := make([]byte, logHeaderSize)
	n, err := io.ReadFull(file, header)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return nil, false, errors.Join(fmt.Errorf("read metadata log: %w", err), file.Close())
	}
	h, err := parseLogHeader(header[:n])
	if errors.Is(err, ErrUnsupportedVersion) {
		return nil, false, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	if err != nil || h.lineage != img.Lineage().ID || h.first > img.NextOffset() {
		s.logger.Warn("skipping metadata log file that does not follow the snapshot", "path", path, "error", err)
		return img, false, file.Close()
	}
	frames := &frameReader{r: bufio.NewReaderSize(file, 1<<16)}
	img, foldErr := foldFrames(img, frames)
	s.file, s.size = file, logHeaderSize+frames.read
	s.sinceImage += frames.read
	if foldErr == nil {
		return img, true, nil
	}
	return img, false, s.cut(path, foldErr)
}

// foldFrames folds the entries that img does not have yet. On an error it also returns the last good image.
func foldFrames(img *fsm.Image, frames *frameReader) (*fsm.Image, error) {
	for {
		before := frames.read
		e, err := frames.next()
		if errors.Is(err, io.EOF) {
			return img, nil
		}
		if err != nil {
			return img, err
		}
		if e.GetFirstMetadataOffset() < img.NextOffset() {
			continue
		}
		res, err := fold(img, e)
		if err == nil && res.Outcome != fsm.Applied {
			err = fmt.Errorf("cannot apply the entry at metadata offset %d: %w", e.GetFirstMetadataOffset(), reason(res))
		}
		if err != nil {
			frames.read = before
			return img, err
		}
		img = res.Image
	}
}

// cut truncates the open log file after its last good frame. Unless the rest is just a torn write, it is saved in a
// .cut file, because it may help to recover a lost quorum.
func (s *store) cut(path string, why error) error {
	info, err := s.file.Stat()
	if err != nil {
		return fmt.Errorf("truncate metadata log: %w", err)
	}
	rest := info.Size() - s.size
	s.logger.Warn("truncating damaged metadata log; the rest will be fetched from the quorum",
		"path", path, "position", s.size, "bytes", rest, "reason", why)
	if rest > frameHeader+payloadMax || !errors.Is(why, errTorn) {
		if err := keepCopy(s.file, s.size, path+".cut"); err != nil {
			return err
		}
	}
	if err := s.file.Truncate(s.size); err != nil {
		return fmt.Errorf("truncate metadata log: %w", err)
	}
	s.unsynced = true
	return s.sync()
}

func keepCopy(from *os.File, at int64, to string) error {
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("save truncated metadata: %w", err)
	}
	_, err = io.Copy(out, io.NewSectionReader(from, at, 1<<62))
	if err = errors.Join(err, out.Sync(), out.Close()); err != nil {
		return fmt.Errorf("save truncated metadata in %s: %w", filepath.Base(to), err)
	}
	return nil
}

// fold decodes an entry and folds it into img.
func fold(img *fsm.Image, e *controllerv1.EntryApplied) (fsm.Result, error) {
	env, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return fsm.Result{}, fmt.Errorf("entry at metadata offset %d: %w", e.GetFirstMetadataOffset(), err)
	}
	return fsm.Follow(img,
		fsm.Entry{Envelope: env, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()}), nil
}

// reason returns the error of an entry that was not applied.
func reason(res fsm.Result) error {
	if res.Mismatch != nil {
		return res.Mismatch
	}
	return res.Err
}
