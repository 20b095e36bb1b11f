package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/skiffmq/skiff/fsm"
)

// Limits of the handshake. Messages are buffered before they are checked, so they must be small.
const (
	// handshakeVersion is the version of both messages. Readers reject other versions.
	handshakeVersion = 1
	// handshakeHeaderBytes is the size of magic, version and body length.
	handshakeHeaderBytes = 8
	// handshakeBodyMax bounds the body: the longest legal one has less than 1,200 bytes.
	handshakeBodyMax = 2048
	// ancestorsMax is the number of recent ancestor lineages in a message. A node that has missed more restores is
	// still rejected, but does not learn that it was replaced.
	ancestorsMax = 16
	// nameBytesMax bounds a cluster id and a peer id.
	nameBytesMax = 64
	// refusalBytesMax is the length at which Response.Refusal is truncated.
	refusalBytesMax = 512
)

// Magic numbers of the two messages. No HTTP/2, HTTP/1, TLS or Kafka client starts with their first byte.
var (
	preambleMagic = [4]byte{0xF5, 'S', 'R', 'P'}
	answerMagic   = [4]byte{0xF5, 'S', 'R', 'A'}
	castagnoli    = crc32.MakeTable(crc32.Castagnoli)
)

// Errors of the handshake's decoders.
var (
	// ErrHandshake is returned when bytes are not a handshake message.
	ErrHandshake = errors.New("not a Raft handshake")
	// ErrHandshakeVersion is returned for a message with an unsupported version.
	ErrHandshakeVersion = errors.New("unknown handshake version")
)

// Handshake is the sender's state. Both messages contain it.
type Handshake struct {
	// ClusterID is empty if the node is not initialised.
	ClusterID string
	// Lineage of the node's image.
	Lineage fsm.LineageID
	// Ancestors holds the newest ancestors of the lineage, oldest first. The slice is shared and must not be modified.
	Ancestors []fsm.Ancestor
	// Claimed is set if the lineage has had an active controller. Only then can it replace another lineage.
	Claimed bool
	// LastIndex is the index of the last entry in the node's log or snapshot.
	LastIndex uint64
}

// Preamble opens a Raft connection.
type Preamble struct {
	Handshake
	// From is the dialing node.
	From PeerID
	// To is the node that the dialer wants to reach.
	To PeerID
}

// Result is the acceptor's decision about a Preamble.
type Result uint8

// The results of a handshake. The numbers are part of the wire format.
const (
	// Accepted: Raft messages may follow.
	Accepted Result = 0
	// WrongCluster: the two nodes belong to different clusters.
	WrongCluster Result = 1
	// WrongTarget: the acceptor is not Preamble.To.
	WrongTarget Result = 2
	// LineageBehind: the dialer's lineage is older than the acceptor's.
	LineageBehind Result = 3
	// LineageForeign: the dialer's lineage is newer than the acceptor's, or has the same number but another UUID.
	LineageForeign Result = 4
	// LostEntries: the peer's log lacks committed entries that it has acknowledged.
	LostEntries Result = 5
	// Unformatted: the acceptor has not been initialised.
	Unformatted Result = 6
	// NotServing: the acceptor is starting or stopping; try again.
	NotServing Result = 7
	// NotMember: the dialer is not in Raft's configuration.
	NotMember Result = 8
	// Unauthorized: the dialer did not use TLS, or its certificate does not belong to Preamble.From.
	Unauthorized Result = 9
)

// String returns the name of the result for log lines.
func (v Result) String() string {
	names := [...]string{
		"accepted", "wrong cluster", "wrong target", "lineage behind", "lineage foreign",
		"lost entries", "unformatted", "not serving", "not a member", "unauthorized",
	}
	if int(v) < len(names) {
		return names[v]
	}
	return fmt.Sprintf("result %d", uint8(v))
}

// Response is the acceptor's reply to a Preamble.
type Response struct {
	Handshake
	// Result says whether the connection is accepted.
	Result Result
	// Self is the acceptor's identity. It may be zero in a rejection.
	Self PeerID
	// Refusal explains a rejection to the operator.
	Refusal string
}

// Encode returns the wire form of the preamble.
func (p Preamble) Encode() []byte {
	b := newMessage(preambleMagic)
	b = appendHandshake(b, p.Handshake)
	b = appendName(b, p.From.String())
	b = appendName(b, p.To.String())
	return seal(b)
}

// Encode returns the wire form of the response.
func (a Response) Encode() []byte {
	b := newMessage(answerMagic)
	b = append(b, byte(a.Result))
	b = appendHandshake(b, a.Handshake)
	self := ""
	if !a.Self.IsZero() {
		self = a.Self.String()
	}
	b = appendName(b, self)
	refusal := a.Refusal[:min(len(a.Refusal), refusalBytesMax)]
	b = binary.BigEndian.AppendUint16(b, uint16(len(refusal)))
	return seal(append(b, refusal...))
}

// ReadPreamble reads one preamble. It does not read ahead, because Raft uses the connection next.
func ReadPreamble(r io.Reader) (Preamble, error) {
	body, err := readMessage(r, preambleMagic)
	if err != nil {
		return Preamble{}, err
	}
	d := fields{rest: body}
	p := Preamble{Handshake: d.handshake(), From: d.peer(), To: d.peer()}
	return p, d.end()
}

// ReadResponse reads one response. It does not read ahead, because Raft uses the connection next.
func ReadResponse(r io.Reader) (Response, error) {
	body, err := readMessage(r, answerMagic)
	if err != nil {
		return Response{}, err
	}
	d := fields{rest: body}
	a := Response{Result: Result(d.byte()), Handshake: d.handshake(), Self: d.optionalPeer()}
	a.Refusal = string(d.next(int(d.uint16())))
	return a, d.end()
}

func newMessage(magic [4]byte) []byte {
	b := make([]byte, 0, 256)
	b = append(b, magic[:]...)
	b = binary.BigEndian.AppendUint16(b, handshakeVersion)
	return append(b, 0, 0) // the body's length, set by seal
}

// seal fills in the body length and appends the checksum.
func seal(b []byte) []byte {
	binary.BigEndian.PutUint16(b[6:], uint16(len(b)-handshakeHeaderBytes))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func appendHandshake(b []byte, s Handshake) []byte {
	b = appendName(b, s.ClusterID)
	b = binary.BigEndian.AppendUint64(b, s.Lineage.Number)
	b = append(b, s.Lineage.UUID[:]...)
	var flags byte
	if s.Claimed {
		flags |= flagClaimed
	}
	if len(s.Ancestors) > 0 {
		flags |= flagAncestors
	}
	b = append(b, flags)
	b = binary.BigEndian.AppendUint64(b, s.LastIndex)
	return appendAncestors(b, s.Ancestors)
}

// appendAncestors appends the newest ancestors; nothing if there are none.
func appendAncestors(b []byte, list []fsm.Ancestor) []byte {
	if len(list) == 0 {
		return b
	}
	list = list[max(0, len(list)-ancestorsMax):]
	b = append(b, byte(len(list)))
	for _, a := range list {
		b = append(b, a.UUID[:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(a.ForkOffset))
	}
	return b
}

// Flags of an encoded Handshake.
const (
	flagClaimed = 1
	// flagAncestors means that a list of ancestors follows. An empty list is omitted.
	flagAncestors = 2
)

// appendName appends a length-prefixed id. Ids are validated on input, so they fit nameBytesMax.
func appendName(b []byte, s string) []byte {
	s = s[:min(len(s), nameBytesMax)]
	return append(append(b, byte(len(s))), s...)
}

// readMessage reads and verifies one message and returns its body.
func readMessage(r io.Reader, magic [4]byte) ([]byte, error) {
	head := make([]byte, handshakeHeaderBytes, handshakeHeaderBytes+256)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, fmt.Errorf("read handshake header: %w", err)
	}
	if [4]byte(head[:4]) != magic {
		return nil, fmt.Errorf("%w: it begins with % x, not % x", ErrHandshake, head[:4], magic[:])
	}
	if v := binary.BigEndian.Uint16(head[4:]); v != handshakeVersion {
		return nil, fmt.Errorf("%w: the peer has %d, this node has %d", ErrHandshakeVersion, v, handshakeVersion)
	}
	size := int(binary.BigEndian.Uint16(head[6:]))
	if size > handshakeBodyMax {
		return nil, fmt.Errorf("%w: body size %d exceeds the limit of %d bytes", ErrHandshake, size, handshakeBodyMax)
	}
	message := append(head, make([]byte, size+crc32.Size)...)
	if _, err := io.ReadFull(r, message[handshakeHeaderBytes:]); err != nil {
		return nil, fmt.Errorf("read handshake body: %w", err)
	}
	end := len(message) - crc32.Size
	want, got := binary.BigEndian.Uint32(message[end:]), crc32.Checksum(message[:end], castagnoli)
	if want != got {
		return nil, fmt.Errorf("%w: checksum %08x, computed %08x", ErrHandshake, want, got)
	}
	return message[handshakeHeaderBytes:end], nil
}

// fields decodes a message body sequentially and keeps the first error.
type fields struct {
	rest []byte
	err  error
}

func (f *fields) fail(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf("%w: %s", ErrHandshake, fmt.Sprintf(format, args...))
	}
}

func (f *fields) next(n int) []byte {
	if f.err != nil {
		return nil
	}
	if n > len(f.rest) {
		f.fail("truncated field: want %d bytes, got %d", n, len(f.rest))
		return nil
	}
	b := f.rest[:n]
	f.rest = f.rest[n:]
	return b
}

func (f *fields) byte() byte {
	if b := f.next(1); b != nil {
		return b[0]
	}
	return 0
}

func (f *fields) uint16() uint16 {
	if b := f.next(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (f *fields) uint64() uint64 {
	if b := f.next(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (f *fields) name() string {
	n := int(f.byte())
	if n > nameBytesMax {
		f.fail("name length %d exceeds the limit of %d bytes", n, nameBytesMax)
	}
	return string(f.next(n))
}

func (f *fields) uuid() (u fsm.UUID) {
	copy(u[:], f.next(len(u)))
	return u
}

func (f *fields) handshake() Handshake {
	s := Handshake{ClusterID: f.name(), Lineage: fsm.LineageID{Number: f.uint64(), UUID: f.uuid()}}
	flags := f.byte()
	if flags&^(flagClaimed|flagAncestors) != 0 {
		f.fail("unknown flags %08b", flags)
	}
	s.Claimed = flags&flagClaimed != 0
	s.LastIndex = f.uint64()
	if flags&flagAncestors != 0 {
		s.Ancestors = f.ancestors()
	}
	return s
}

func (f *fields) ancestors() []fsm.Ancestor {
	n := int(f.byte())
	if f.err == nil && (n == 0 || n > ancestorsMax) {
		f.fail("%d ancestors, 1 to %d are allowed", n, ancestorsMax)
	}
	var list []fsm.Ancestor
	for range n {
		if f.err != nil {
			return nil
		}
		a := fsm.Ancestor{UUID: f.uuid(), ForkOffset: int64(f.uint64())}
		if a.ForkOffset < 0 {
			f.fail("fork offset %d is negative", a.ForkOffset)
		}
		list = append(list, a)
	}
	return list
}

func (f *fields) peer() PeerID {
	name := f.name()
	if f.err != nil {
		return PeerID{}
	}
	peer, err := ParsePeerID(name)
	if err != nil {
		f.fail("%v", err)
	} else if peer.String() != name {
		f.fail("peer id %q is not in its canonical form %q", name, peer)
	}
	return peer
}

// optionalPeer reads a peer id that may be empty.
func (f *fields) optionalPeer() PeerID {
	if f.err == nil && len(f.rest) > 0 && f.rest[0] == 0 {
		f.byte()
		return PeerID{}
	}
	return f.peer()
}

// end returns the first error, or an error if bytes are left over.
func (f *fields) end() error {
	if f.err == nil && len(f.rest) > 0 {
		f.fail("%d unexpected trailing bytes", len(f.rest))
	}
	return f.err
}
