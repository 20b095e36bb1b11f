package fsm

import (
	"errors"
	"fmt"
	"io"
)

// ReadSnapshot reads a snapshot written by WriteSnapshot. It verifies checksums, record counts, the digest and all
// invariants. Besides the image, it holds one frame of at most 2 MiB in memory. Data after the trailer is an error.
func ReadSnapshot(r io.Reader) (*Image, error) {
	img, err := loadSnapshot(r)
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	if err := checkObjects(img); err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return img, nil
}

// loadSnapshot reads a snapshot and verifies checksums, counts and digest, but not the invariants.
func loadSnapshot(r io.Reader) (*Image, error) {
	l := loader{newImageBuilder()}
	s := newSnapshotStream(l.load)
	if err := readFrames(r, s); err != nil {
		return nil, err
	}
	img := l.image(s.guard, s.objects)
	for _, t := range s.tables {
		t.store(img)
	}
	return img, nil
}

// readFrames passes all frames to s, and checks that the input ends after the trailer.
func readFrames(r io.Reader, s *snapshotStream) error {
	head := make([]byte, preambleBytes)
	if err := readFull(r, head); err != nil {
		return err
	}
	if err := checkPreamble(head); err != nil {
		return err
	}
	var payload []byte
	for !s.done {
		head = head[:frameHeadBytes]
		if err := readFull(r, head); err != nil {
			return err
		}
		h, err := parseFrameHead(head)
		if err != nil {
			return err
		}
		if payload, err = readPayload(r, payload, int(h.length)); err != nil {
			return err
		}
		if err := h.verify(payload); err != nil {
			return err
		}
		if err := s.frame(h.kind, payload); err != nil {
			return err
		}
	}
	if n, err := io.ReadFull(r, head[:1]); n != 0 {
		return errors.New("unexpected bytes after the trailer")
	} else if !errors.Is(err, io.EOF) {
		return fmt.Errorf("after the trailer: %w", err)
	}
	return nil
}

// readPayload reads n bytes into buf. It grows buf as data arrives, so a damaged length causes no large allocation.
func readPayload(r io.Reader, buf []byte, n int) ([]byte, error) {
	const step = 64 << 10
	buf = buf[:0]
	for len(buf) < n {
		from := len(buf)
		to := min(n, from+step)
		if to > cap(buf) {
			buf = append(buf, make([]byte, to-from)...)
		} else {
			buf = buf[:to]
		}
		if err := readFull(r, buf[from:to]); err != nil {
			return nil, err
		}
	}
	return buf, nil
}

func readFull(r io.Reader, buf []byte) error {
	_, err := io.ReadFull(r, buf)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrSnapshotTruncated
	}
	return err
}

// loader builds an image from the objects of a snapshot.
type loader struct {
	*imageBuilder
}

// load adds one object.
func (l loader) load(o *snapshotObject) error {
	switch {
	case o.controller != nil:
		l.controllers.Set(o.controller.ID, o.controller)
	case o.broker != nil:
		l.brokers.Set(o.broker.ID, o.broker)
	case o.partition != nil:
		return l.loadPartition(o.id, o.partition)
	case o.topic != "":
		return l.loadTopic(o.id.Topic, o.topic)
	case o.entry != nil:
		l.addConfig(o.resource, *o.entry)
	}
	return nil
}

func (l loader) loadTopic(id UUID, name string) error {
	l.endTopic()
	if _, exists := l.topics.get(id); exists {
		return violation(10, "topic "+name, "id %s belongs to another topic", id)
	}
	l.beginTopic(id, name)
	return nil
}

func (l loader) loadPartition(id PartitionID, p *Partition) error {
	t := l.topic
	if t == nil || t.id != id.Topic || t.count != id.Partition {
		return fmt.Errorf("partition %d of topic %s is out of order", id.Partition, id.Topic)
	}
	l.addPartition(p)
	return nil
}

// NewerSnapshotError is returned for a snapshot that only a newer build can read. Callers must not treat such a
// snapshot as damaged.
type NewerSnapshotError struct {
	// What is "snapshot version", "snapshot format" or [FeatureVersion].
	What string
	// Needs is the snapshot's value, and Knows is the highest value that this build supports.
	Needs, Knows int64
}

// Error returns for example "it needs snapshot format >= 2 and this build reads up to 1; nothing was touched".
func (e *NewerSnapshotError) Error() string {
	return fmt.Sprintf("it needs %s >= %d and this build reads up to %d; nothing was touched", e.What, e.Needs, e.Knows)
}

// SnapshotVerifier is an io.Writer that verifies a snapshot while it is being copied. It checks the header, checksums,
// record order, counts and digest. It builds no image and holds at most one frame of 2 MiB, so unlike ReadSnapshot it
// does not check invariants such as I7 and I8.
//
// A successful Write does not show that the snapshot is complete. Only Close detects a missing end, so call it before
// relying on the copy.
type SnapshotVerifier struct {
	stream *snapshotStream
	buf    []byte
	head   *frameHead
	opened bool
	err    error
}

// NewSnapshotVerifier returns a verifier for one snapshot.
func NewSnapshotVerifier() *SnapshotVerifier {
	return &SnapshotVerifier{stream: newSnapshotStream(nil)}
}

// Write verifies the next bytes. After an error, every call returns that error.
func (v *SnapshotVerifier) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 && v.err == nil {
		n := min(len(p), v.wanted()-len(v.buf))
		v.buf = append(v.buf, p[:n]...)
		p, written = p[n:], written+n
		v.err = v.advance()
	}
	if v.err != nil {
		return written, fmt.Errorf("verify snapshot: %w", v.err)
	}
	return written, nil
}

// wanted returns the length of the next piece: the preamble, a frame header or a payload.
func (v *SnapshotVerifier) wanted() int {
	switch {
	case !v.opened:
		return preambleBytes
	case v.head == nil:
		return frameHeadBytes
	default:
		return int(v.head.length)
	}
}

// advance processes the buffered piece if it is complete. It loops because a payload can be empty.
func (v *SnapshotVerifier) advance() error {
	for len(v.buf) == v.wanted() {
		piece := v.buf
		v.buf = v.buf[:0]
		switch {
		case !v.opened:
			if err := checkPreamble(piece); err != nil {
				return err
			}
			v.opened = true
		case v.head == nil:
			h, err := parseFrameHead(piece)
			if err != nil {
				return err
			}
			v.head = &h
		default:
			h := *v.head
			v.head = nil
			if err := h.verify(piece); err != nil {
				return err
			}
			if err := v.stream.frame(h.kind, piece); err != nil {
				return err
			}
		}
	}
	return nil
}

// Close returns nil if the bytes written were a complete and valid snapshot. It may be called more than once.
func (v *SnapshotVerifier) Close() error {
	switch {
	case v.err != nil:
		return fmt.Errorf("verify snapshot: %w", v.err)
	case !v.stream.done || len(v.buf) != 0 || v.head != nil:
		return fmt.Errorf("verify snapshot: %w", ErrSnapshotTruncated)
	default:
		return nil
	}
}

// Digest returns the digest of the snapshot's image; it is zero until Close returns nil.
func (v *SnapshotVerifier) Digest() Digest {
	return v.stream.digest
}
