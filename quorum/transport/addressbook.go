package transport

import (
	"slices"
	"sync"
	"sync/atomic"
)

// AddressBook lists the addresses at which a peer may be reached. None of them has to be right: the handshake proves
// which node answers, so a wrong address costs an attempt and nothing else.
type AddressBook struct {
	// Overrides come from the operator (--peer), by node id. They are for dialing only: a tunnel, for example, that ends on
	// this machine is of no use to another one.
	Overrides map[int32]string
	// Bootstrap are host:port of quorum nodes, of unknown id.
	Bootstrap []string
	// Registered looks in the metadata; nil or false if it does not know the peer.
	Registered func(PeerID) (string, bool)

	initial atomic.Pointer[map[PeerID]string]

	// mu guards the following. Both are bounded by the members of the quorum: only those are dialed.
	mu        sync.Mutex
	seen      map[PeerID]string       // where the peer answered last
	announced map[PeerID]announcement // what the peer said itself
}

// announcement is an address that a peer named and that was dialed with success. It counts until the peer's registration
// changes, which is newer then.
type announcement struct{ address, registered string }

// SetInitial sets the addresses that init was given, by peer.
func (b *AddressBook) SetInitial(addresses map[PeerID]string) { b.initial.Store(&addresses) }

// Given returns the addresses that an operator gave, by configuration or by init. The others were registered in the
// metadata, where every client of the quorum port can write.
func (b *AddressBook) Given() []string {
	var given []string
	add := func(address string) {
		if !slices.Contains(given, address) {
			given = append(given, address)
		}
	}
	for _, address := range b.Overrides {
		add(address)
	}
	for _, address := range b.Bootstrap {
		add(address)
	}
	if initial := b.initial.Load(); initial != nil {
		for _, address := range *initial {
			add(address)
		}
	}
	return given
}

// IsGiven reports whether an operator gave the address.
func (b *AddressBook) IsGiven(address string) bool { return slices.Contains(b.Given(), address) }

// Seen notes that the peer answers at an address.
func (b *AddressBook) Seen(peer PeerID, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.seen == nil {
		b.seen = map[PeerID]string{}
	}
	b.seen[peer] = address
}

// Announced notes an address that the peer named itself, and at which it answers.
func (b *AddressBook) Announced(peer PeerID, address string) {
	b.Seen(peer, address)
	registered := b.registered(peer)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.announced == nil {
		b.announced = map[PeerID]announcement{}
	}
	b.announced[peer] = announcement{address: address, registered: registered}
}

// Lookup returns the addresses to dial, the most likely first: the operator's, where the peer answered last, what the peer
// named itself, what init was given. If all of these are unknown it returns the bootstrap servers: one of them may be the
// peer. Host names are not resolved.
func (b *AddressBook) Lookup(peer PeerID) []string {
	found := unique(append([]string{b.Overrides[peer.NodeID], b.lastSeen(peer)}, b.named(peer)...))
	if len(found) == 0 {
		return b.Bootstrap
	}
	return found
}

// Public returns the address of the peer that brokers and tools are given, empty if it is unknown.
func (b *AddressBook) Public(peer PeerID) string {
	if named := unique(b.named(peer)); len(named) > 0 {
		return named[0]
	}
	return ""
}

// named are the addresses that the peer or init named, the newest first. Unknown ones are empty.
func (b *AddressBook) named(peer PeerID) []string {
	registered := b.registered(peer)
	b.mu.Lock()
	own := b.announced[peer]
	b.mu.Unlock()
	if own.registered != registered {
		own.address = ""
	}
	var initial string
	if known := b.initial.Load(); known != nil {
		initial = (*known)[peer]
	}
	return []string{own.address, registered, initial}
}

func (b *AddressBook) registered(peer PeerID) string {
	if b.Registered == nil {
		return ""
	}
	address, _ := b.Registered(peer)
	return address
}

func (b *AddressBook) lastSeen(peer PeerID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seen[peer]
}

// unique drops empty and repeated addresses.
func unique(addresses []string) []string {
	var out []string
	for _, a := range addresses {
		if a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}
