package recordbatch

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codec is a compression type. The values are those of the batch attributes.
type Codec int8

// The codecs.
const (
	CodecNone Codec = iota
	CodecGzip
	CodecSnappy
	CodecLZ4
	CodecZstd
)

var codecNames = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

// String returns Kafka's name of the codec.
func (c Codec) String() string {
	if c.known() {
		return codecNames[c]
	}
	return fmt.Sprintf("codec(%d)", int8(c))
}

func (c Codec) known() bool { return c >= CodecNone && c <= CodecZstd }

// Compression describes how to compress records.
type Compression struct {
	Codec Codec
	// Level has the meaning of Kafka's compression.CODEC.level. 0 is the default of each codec.
	Level int
	// Xerial frames snappy as Java's clients do.
	Xerial bool
}

// CompressionOf converts a topic's compression.type and level. It returns nil for an empty name.
func CompressionOf(name string, level int) *Compression {
	if name == "" {
		return nil
	}
	codec := max(CodecNone, Codec(slices.Index(codecNames[:], name))) // a topic calls CodecNone "uncompressed"
	return &Compression{Codec: codec, Level: level, Xerial: true}
}

type encoder interface {
	io.WriteCloser
	Reset(io.Writer)
}

// lz4FastLevel is Kafka's default level. It selects the fast compressor, and all other levels the thorough one.
const lz4FastLevel = 9

// newEncoder returns an encoder for gzip, lz4 or zstd.
func (c Compression) newEncoder() (encoder, error) {
	if c.Codec == CodecGzip {
		return gzip.NewWriterLevel(nil, cmp.Or(c.Level, gzip.DefaultCompression))
	}
	if c.Codec == CodecZstd { // the library's best level needs more than 30 MB
		level := min(zstd.EncoderLevelFromZstd(cmp.Or(c.Level, 3)), zstd.SpeedBetterCompression)
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	}
	w, level := lz4.NewWriter(nil), lz4.Fast
	if c.Level > 0 && c.Level != lz4FastLevel {
		level = lz4.Level1 << ((c.Level - 1) / 2)
	}
	return w, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.CompressionLevelOption(level))
}

// compress is the reverse of decompress.
func (w *workspace) compress(c Compression, plain []byte) ([]byte, error) {
	switch {
	case c.Codec == CodecNone:
		return plain, nil
	case c.Codec == CodecSnappy && c.Xerial:
		return xerialFrame(plain), nil
	case c.Codec == CodecSnappy:
		return snappy.Encode(nil, plain), nil
	case w.encoders[c.Codec] == nil || w.levels[c.Codec] != c.Level:
		e, err := c.newEncoder()
		if err != nil {
			return nil, err
		}
		w.encoders[c.Codec], w.levels[c.Codec] = e, c.Level
	}
	var out bytes.Buffer
	e := w.encoders[c.Codec]
	if z, ok := e.(*zstd.Encoder); ok {
		z.ResetContentSize(&out, int64(len(plain))) // without it, kafka-python reads at most 1 MiB
	} else {
		e.Reset(&out)
	}
	_, err := e.Write(plain)
	err = errors.Join(err, e.Close())
	return out.Bytes(), err
}

// xerialBlockBytes is the block size of xerial's framing.
const xerialBlockBytes = 32 << 10

func xerialFrame(plain []byte) []byte {
	out := append([]byte(nil), xerialMagic...)
	out = append(out, 0, 0, 0, 1, 0, 0, 0, 1)
	for len(plain) > 0 {
		n := min(len(plain), xerialBlockBytes)
		block := snappy.Encode(nil, plain[:n])
		out = binary.BigEndian.AppendUint32(out, uint32(len(block)))
		out = append(out, block...)
		plain = plain[n:]
	}
	return out
}
