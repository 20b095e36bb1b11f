package history

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// scanned is the result of reading a whole segment.
type scanned struct {
	segment
	// image is the state after the last valid block.
	image *fsm.Image
	// fault is the error that stopped the scan early, or nil.
	fault error
}

// scan applies a segment's entries up to the first invalid frame.
func scan(path string, decoder *zstd.Decoder) (*scanned, error) {
	f, r, img, err := openSegment(path, decoder)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	s := &scanned{image: img, segment: segment{path: path, Span: Span{
		First: img.NextOffset(), FirstMs: img.LastBatchTimeMs(), Lineage: img.Lineage().ID,
	}}}
	if s.Bytes, err = readPosition(f, r.Buffered()); err != nil {
		return nil, err
	}
	s.Base = s.Bytes
	for s.fault == nil {
		kind, payload, err := readFrame(r)
		if errors.Is(err, io.EOF) {
			break
		}
		if s.fault = err; err == nil {
			s.fault = s.applyBlock(kind, payload, decoder)
		}
	}
	s.Next, s.LastMs = s.image.NextOffset(), s.image.LastBatchTimeMs()
	return s, nil
}

// readPosition returns the position in f of a buffered reader that has read ahead by the given number of bytes.
func readPosition(f *os.File, buffered int) (int64, error) {
	at, err := f.Seek(0, io.SeekCurrent)
	return at - int64(buffered), err
}

func (s *scanned) applyBlock(kind frameKind, payload []byte, decoder *zstd.Decoder) error {
	if kind != frameBlock {
		return fmt.Errorf("got a frame of kind %d, want a block", kind)
	}
	entries, err := decodeBlock(payload, decoder)
	if err != nil {
		return err
	}
	img := s.image
	for _, e := range entries {
		if img, err = follow(img, e); err != nil {
			return err
		}
	}
	s.image, s.Bytes = img, s.Bytes+frameHeadBytes+int64(len(payload))
	return nil
}

// follow decodes e and applies it to img.
func follow(img *fsm.Image, e *controllerv1.EntryApplied) (*fsm.Image, error) {
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return nil, fmt.Errorf("entry at metadata offset %d: %w", e.GetFirstMetadataOffset(), err)
	}
	r, err := followEnvelope(img, envelope, e)
	return r.Image, err
}

func followEnvelope(img *fsm.Image, envelope *metadatav1.Envelope, e *controllerv1.EntryApplied) (fsm.Result, error) {
	r := fsm.Follow(img,
		fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
	switch r.Outcome {
	case fsm.Applied:
		return r, nil
	case fsm.Dropped:
		return fsm.Result{}, fmt.Errorf("entry at metadata offset %d does not continue the previous one: %w",
			e.GetFirstMetadataOffset(), r.Mismatch)
	case fsm.Broken:
	}
	return fsm.Result{}, fmt.Errorf("entry at metadata offset %d cannot be applied: %w", e.GetFirstMetadataOffset(), r.Err)
}

// segmentFiles returns the sorted first offsets of the segments in dir, and the names of leftover temporary files.
func segmentFiles(dir string) (offsets []int64, leftovers []string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range files {
		if first, ok := segmentOffset(f.Name()); ok {
			offsets = append(offsets, first)
		} else if len(f.Name()) > len(tempSuffix) && f.Name()[len(f.Name())-len(tempSuffix):] == tempSuffix {
			leftovers = append(leftovers, f.Name())
		}
	}
	slices.Sort(offsets)
	return offsets, leftovers, nil
}
