package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// A sealed file has this layout, with big-endian integers (docs/internals/formats/small-files.md):
//
//	magic 4 bytes | version uint32 | length uint32 | crc32c uint32 of all other bytes | payload
const (
	magicBytes = 4
	// SealBytes is the size of the header.
	SealBytes = magicBytes + 4 + 4 + 4
	// sealedPerm makes the file unreadable for other users.
	sealedPerm = 0o600
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors from reading a sealed file.
var (
	// ErrDamaged is returned when the length or the checksum is wrong.
	ErrDamaged = errors.New("file is damaged")
	// ErrWrongMagic is returned when the file does not start with the expected magic.
	ErrWrongMagic = errors.New("wrong file type")
)

// WriteSealed atomically writes the payload with a 4-byte magic, a version and a checksum.
func WriteSealed(path, magic string, version uint32, payload []byte) error {
	file, err := Seal(magic, version, payload)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := WriteFileAtomic(path, file, sealedPerm); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// ReadSealed reads a file written by WriteSealed with at most maxBytes of payload. The caller must reject versions that
// it does not support. The error for a missing file is fs.ErrNotExist.
func ReadSealed(path, magic string, maxBytes int64) (version uint32, payload []byte, err error) {
	file, err := ReadFile(path, maxBytes+SealBytes)
	if err != nil {
		return 0, nil, err
	}
	if version, payload, err = Unseal(magic, file); err != nil {
		return 0, nil, fmt.Errorf("read %s: %w", path, err)
	}
	return version, payload, nil
}

// Seal returns the payload with the header of a sealed file in front.
func Seal(magic string, version uint32, payload []byte) ([]byte, error) {
	if len(magic) != magicBytes {
		return nil, fmt.Errorf("magic %q must have %d bytes", magic, magicBytes)
	}
	if int64(len(payload)) > int64(^uint32(0)) {
		return nil, fmt.Errorf("%w: payload of %d bytes", ErrTooLarge, len(payload))
	}
	b := append(make([]byte, 0, SealBytes+len(payload)), magic...)
	b = binary.BigEndian.AppendUint32(b, version)
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	b = binary.BigEndian.AppendUint32(b, checksum(b, payload))
	return append(b, payload...), nil
}

// Unseal checks and removes the header that Seal added. The payload is a subslice of file.
func Unseal(magic string, file []byte) (version uint32, payload []byte, err error) {
	if len(file) < SealBytes {
		return 0, nil, fmt.Errorf("%w: only %d bytes, but the header needs %d", ErrDamaged, len(file), SealBytes)
	}
	if string(file[:magicBytes]) != magic {
		return 0, nil, fmt.Errorf("%w: it begins with %q, want %q", ErrWrongMagic, file[:magicBytes], magic)
	}
	head, payload := file[:SealBytes-4], file[SealBytes:]
	want := binary.BigEndian.Uint32(file[SealBytes-4:])
	if got := checksum(head, payload); got != want {
		return 0, nil, fmt.Errorf("%w: checksum is %08x, but the header says %08x", ErrDamaged, got, want)
	}
	if n := binary.BigEndian.Uint32(head[magicBytes+4:]); uint64(n) != uint64(len(payload)) {
		return 0, nil, fmt.Errorf("%w: payload of %d bytes, but the header says %d", ErrDamaged, len(payload), n)
	}
	return binary.BigEndian.Uint32(head[magicBytes:]), payload, nil
}

func checksum(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload)
}
