package transport

import (
	"slices"
	"sync"
	"sync/atomic"
)

// AddressBook lists the addresses at which a peer may be reached. They are only hints: the handshake checks the peer's
// identity, so a wrong address costs just one attempt.
type AddressBook struct {
	// Overrides holds the --peer addresses by node id. They are used for dialing but never advertised, because they may
	// be local tunnels.
	Overrides map[int32]string
	// Bootstrap holds addresses of quorum nodes whose ids are not known.
	Bootstrap []string
	// Registered returns the peer's address from the metadata. It may be nil.
	Registered func(PeerID) (string, bool)
	// Added returns the addresses at which voters were added after init. It may be nil.
	Added func() []string

	initial atomic.Pointer[map[PeerID]string]

	// mu guards the following. The maps contain only current and former members of the quorum.
	mu        sync.Mutex
	seen      map[PeerID]string       // the last address that worked
	announced map[PeerID]announcement // the last address that the peer announced
	// recorded is the last result of Registered. The metadata drops a member's address before the member has left.
	recorded map[PeerID]string
}

// announcement is a verified address from a peer's registration request. It is valid until the address in the metadata
// changes.
type announcement struct{ address, registered string }

// SetInitial sets the addresses from `skiff quorum init`.
func (b *AddressBook) SetInitial(addresses map[PeerID]string) { b.initial.Store(&addresses) }

// Given returns the addresses from the configuration, from init, and from changes of the voters. They are trusted more
// than registered addresses, because any client of the quorum port can send a registration.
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
	if b.Added != nil {
		for _, address := range b.Added() {
			add(address)
		}
	}
	return given
}

// IsGiven reports whether address is in Given.
func (b *AddressBook) IsGiven(address string) bool { return slices.Contains(b.Given(), address) }

// Seen records that the peer responded at address.
func (b *AddressBook) Seen(peer PeerID, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.seen == nil {
		b.seen = map[PeerID]string{}
	}
	b.seen[peer] = address
}

// Announced records an address that the peer announced and that this node has verified.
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

// Lookup returns the addresses to dial, in this order: the override, the last one that worked, the announced one, the
// registered one, and the one from init. If none is known, it returns the bootstrap servers. It does not resolve names.
func (b *AddressBook) Lookup(peer PeerID) []string {
	found := unique(append([]string{b.Overrides[peer.NodeID], b.lastSeen(peer)}, b.named(peer)...))
	if len(found) == 0 {
		return b.Bootstrap
	}
	return found
}

// Public returns the peer's address for brokers and tools, or "" if it is unknown.
func (b *AddressBook) Public(peer PeerID) string {
	if named := unique(b.named(peer)); len(named) > 0 {
		return named[0]
	}
	return ""
}

// named returns the peer's announced, registered and initial address. Unknown ones are empty.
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
	address, ok := b.Registered(peer)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.recorded == nil {
		b.recorded = map[PeerID]string{}
	}
	if ok {
		b.recorded[peer] = address
	}
	return b.recorded[peer]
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
