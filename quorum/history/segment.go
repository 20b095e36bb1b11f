package history

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	suffix     = ".history"
	tempSuffix = ".tmp"
	// imageChunkBytes is the uncompressed size of one frame of the base image.
	imageChunkBytes = 1 << 20
)

// Span describes the contents of a segment.
type Span struct {
	// The segment covers the metadata offsets [First, Next), which may be empty.
	First, Next int64
	// FirstMs is the time of the base image and LastMs the time of the last entry, in Unix milliseconds.
	FirstMs, LastMs int64
	Lineage         fsm.LineageID
	// Bytes is the size of the file. Base is the position of the first block, after the base image.
	Bytes, Base int64
}

// segment describes one file. Readers work on copies, so they do not see later appends.
type segment struct {
	path string
	Span
}

func segmentPath(dir string, first int64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", first, suffix))
}

// segmentOffset parses the first metadata offset from a file name.
func segmentOffset(name string) (int64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) != 20 {
		return 0, false
	}
	first, err := strconv.ParseInt(digits, 10, 64)
	return first, err == nil
}

// create atomically writes an empty segment with img as its base.
func create(dir string, img *fsm.Image, encoder *zstd.Encoder) (segment, error) {
	path := segmentPath(dir, img.NextOffset())
	temp := path + tempSuffix
	size, err := writeBase(temp, img, encoder)
	if err != nil {
		return segment{}, errors.Join(fmt.Errorf("begin %s: %w", path, err), disk.RemoveIfExists(temp))
	}
	if err := os.Rename(temp, path); err != nil {
		return segment{}, errors.Join(err, disk.RemoveIfExists(temp))
	}
	return segment{path: path, Span: headOf(img).span(size)}, disk.SyncDir(dir)
}

func writeBase(path string, img *fsm.Image, encoder *zstd.Encoder) (int64, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	pieces := &imageWriter{file: f, encoder: encoder}
	pieces.put(appendFrame(preamble(), frameHead, headOf(img).payload()))
	snapshot := bufio.NewWriterSize(pieces, imageChunkBytes)
	err = errors.Join(fsm.WriteSnapshot(img, snapshot), snapshot.Flush())
	if err == nil {
		pieces.put(appendFrame(nil, frameImageEnd, nil))
		err = errors.Join(pieces.err, f.Sync())
	}
	return pieces.bytes, errors.Join(err, f.Close())
}

// imageWriter writes a base image as compressed frames.
type imageWriter struct {
	file    io.Writer
	encoder *zstd.Encoder
	bytes   int64
	err     error
}

func (w *imageWriter) put(b []byte) {
	if w.err == nil {
		_, w.err = w.file.Write(b)
		w.bytes += int64(len(b))
	}
}

// Write splits p into frames of at most imageChunkBytes.
func (w *imageWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), imageChunkBytes)
		w.put(appendFrame(nil, frameImage, w.encoder.EncodeAll(rest[:n], nil)))
		rest = rest[n:]
	}
	return len(p), w.err
}

// imageReader reads a segment's base image.
type imageReader struct {
	file    io.Reader
	decoder *zstd.Decoder
	rest    []byte
	ended   bool
}

// Read returns io.EOF at the end of the image and does not consume the blocks after it.
func (r *imageReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.ended {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *imageReader) next() error {
	kind, payload, err := readFrame(r.file)
	switch {
	case errors.Is(err, io.EOF):
		return errTorn
	case err != nil:
		return err
	case kind == frameImageEnd:
		r.ended = true
		return nil
	case kind != frameImage:
		return fmt.Errorf("unexpected frame of kind %d in the base image", kind)
	}
	r.rest, err = r.decoder.DecodeAll(payload, nil)
	return err
}

// openSegment reads a segment's base image and returns a reader positioned at the first block.
func openSegment(path string, decoder *zstd.Decoder) (*os.File, *bufio.Reader, *fsm.Image, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, nil, err
	}
	r := bufio.NewReaderSize(f, 64<<10)
	img, err := readBase(r, decoder)
	if err != nil {
		return nil, nil, nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return f, r, img, nil
}

func readBase(r *bufio.Reader, decoder *zstd.Decoder) (*fsm.Image, error) {
	head, err := readHead(r)
	if err != nil {
		return nil, err
	}
	pieces := &imageReader{file: r, decoder: decoder}
	img, err := fsm.ReadSnapshot(pieces)
	if err != nil {
		return nil, fmt.Errorf("read the base image: %w", err)
	}
	if !pieces.ended {
		if err := pieces.next(); err != nil {
			return nil, err
		}
	}
	if !pieces.ended {
		return nil, errors.New("base image has trailing data")
	}
	if got := headOf(img); got != head {
		return nil, fmt.Errorf("base image is %+v, but the segment header has %+v", got, head)
	}
	return img, nil
}
