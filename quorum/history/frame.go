package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Every file starts with this magic and the format version.
const (
	magic   = "SKFHIST\n"
	version = 1
)

const (
	preambleBytes  = len(magic) + 4
	frameHeadBytes = 1 + 4 + 4
	// payloadMax limits a frame's payload (I20). It fits a block with the largest entry even if that does not compress.
	payloadMax = 2 << 20
)

type frameKind byte

const (
	frameImage    frameKind = 1 // a chunk of the base image
	frameImageEnd frameKind = 2 // end of the base image
	frameBlock    frameKind = 3 // a block of entries
	frameHead     frameKind = 4 // the segment header; always the first frame
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errTorn is returned for an incomplete frame, such as a crash leaves at the end of a file.
var errTorn = errors.New("truncated or corrupt frame")

func preamble() []byte { return binary.BigEndian.AppendUint32([]byte(magic), version) }

func checkPreamble(b []byte) error {
	if string(b[:len(magic)]) != magic {
		return fmt.Errorf("not a history file: it starts with %q, want %q", b[:len(magic)], magic)
	}
	if v := binary.BigEndian.Uint32(b[len(magic):]); v != version {
		return fmt.Errorf("unsupported history format %d; this version reads format %d", v, version)
	}
	return nil
}

// appendFrame appends a frame: kind (1 byte), length (4), checksum (4), payload. The checksum covers the other three.
func appendFrame(to []byte, kind frameKind, payload []byte) []byte {
	to = append(to, byte(kind))
	to = binary.BigEndian.AppendUint32(to, uint32(len(payload))) //nolint:gosec // at most payloadMax
	to = binary.BigEndian.AppendUint32(to, checksum(to[len(to)-5:], payload))
	return append(to, payload...)
}

func checksum(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload)
}

// readFrame reads one frame. It returns io.EOF at the end of the file, and errTorn if the frame is short or its
// checksum is wrong.
func readFrame(r io.Reader) (frameKind, []byte, error) {
	var head [frameHeadBytes]byte
	if n, err := io.ReadFull(r, head[:]); err != nil {
		if n == 0 && errors.Is(err, io.EOF) {
			return 0, nil, io.EOF
		}
		return 0, nil, torn(err)
	}
	length := binary.BigEndian.Uint32(head[1:])
	if length > payloadMax {
		return 0, nil, fmt.Errorf("%w: length %d exceeds the limit of %d bytes", errTorn, length, payloadMax)
	}
	payload := make([]byte, length)
	if _, err := io.ReadFull(r, payload); err != nil {
		return 0, nil, torn(err)
	}
	if got, want := checksum(head[:5], payload), binary.BigEndian.Uint32(head[5:]); got != want {
		return 0, nil, fmt.Errorf("%w: checksum %08x, want %08x", errTorn, got, want)
	}
	return frameKind(head[0]), payload, nil
}

func torn(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errTorn
	}
	return err
}
