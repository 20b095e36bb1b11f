package client

import (
	"errors"
	"fmt"
	"io"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// maxSnapshotBytes is the largest accepted snapshot (I20). The encoded bytes are streamed, not buffered.
const maxSnapshotBytes = 4 << 30

// errAborted stops the decoder of an incomplete snapshot.
var errAborted = errors.New("the snapshot was interrupted")

// snapshotReceiver decodes a snapshot while it arrives. add writes to a pipe, and a goroutine reads from it.
type snapshotReceiver struct {
	begin   *controllerv1.SnapshotBegin
	arrived int64
	pipe    *io.PipeWriter
	// read receives the decoder's result. It has capacity 1.
	read chan readResult
}

type readResult struct {
	img *fsm.Image
	err error
}

func newSnapshotReceiver(begin *controllerv1.SnapshotBegin) (*snapshotReceiver, error) {
	if size := begin.GetSizeBytes(); size <= 0 || size > maxSnapshotBytes {
		return nil, fmt.Errorf("invalid snapshot size of %d bytes, want 1 to %d", size, int64(maxSnapshotBytes))
	}
	r, w := io.Pipe()
	a := &snapshotReceiver{begin: begin, pipe: w, read: make(chan readResult, 1)}
	go func() {
		img, err := fsm.ReadSnapshot(r)
		if err == nil {
			err = checkEOF(r)
		}
		_ = r.CloseWithError(err) // makes later writes fail; always returns nil
		a.read <- readResult{img, err}
	}()
	return a, nil
}

// checkEOF checks that nothing follows the trailer.
func checkEOF(r io.Reader) error {
	n, err := io.Copy(io.Discard, io.LimitReader(r, 1))
	if err == nil && n > 0 {
		err = errors.New("unexpected data after the snapshot's trailer")
	}
	return err
}

// add passes the next chunk to the decoder.
func (a *snapshotReceiver) add(piece []byte) error {
	a.arrived += int64(len(piece))
	if a.arrived > a.begin.GetSizeBytes() {
		return fmt.Errorf("the snapshot is longer than the %d bytes that were announced", a.begin.GetSizeBytes())
	}
	if _, err := a.pipe.Write(piece); err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	return nil
}

// finish returns the image after checking it against the SnapshotBegin message.
func (a *snapshotReceiver) finish() (*fsm.Image, error) {
	if a.arrived != a.begin.GetSizeBytes() {
		a.abort()
		return nil, fmt.Errorf("received %d bytes of the snapshot, expected %d", a.arrived, a.begin.GetSizeBytes())
	}
	if err := a.pipe.Close(); err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	res := <-a.read
	if res.err != nil {
		return nil, fmt.Errorf("read snapshot: %w", res.err)
	}
	announced := fsm.LineageID{Number: a.begin.GetLineage().GetNumber(), UUID: fsm.UUID(padded(a.begin.GetLineage().GetUuid()))}
	if res.img.Lineage().ID != announced || res.img.NextOffset() != a.begin.GetNextMetadataOffset() {
		return nil, fmt.Errorf("the snapshot has lineage %s and offset %d, expected lineage %s and offset %d",
			res.img.Lineage().ID, res.img.NextOffset(), announced, a.begin.GetNextMetadataOffset())
	}
	return res.img, nil
}

// padded truncates or zero-pads b to 16 bytes, so that a malformed UUID can be compared and printed.
func padded(b []byte) (u [16]byte) {
	if len(b) == len(u) {
		copy(u[:], b)
	}
	return u
}

// abort stops the decoder.
func (a *snapshotReceiver) abort() { a.pipe.CloseWithError(errAborted) }
