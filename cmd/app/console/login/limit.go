package login

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"time"
)

// allowance is a token bucket: burst failures at once, and then one for each interval.
type allowance struct {
	burst    int
	interval time.Duration
}

// A name has the larger allowance, so that a single address cannot lock a user out.
var (
	perAddress = allowance{burst: 10, interval: 6 * time.Second}
	perName    = allowance{burst: 20, interval: 2 * time.Second}
)

// buckets is the size of a hash table without keys. Clients can neither grow it nor push their own entry out of it.
// Two keys that collide share an allowance.
const buckets = 1 << 12

// attempts limits failed logins. An attempt counts as failed from its start, so parallel attempts gain nothing.
type attempts struct {
	seed maphash.Seed

	mu sync.Mutex // guards the following
	// Each entry is the time at which all failures of its bucket are forgotten.
	addresses, names [buckets]time.Time
}

func newAttempts() *attempts { return &attempts{seed: maphash.MakeSeed()} }

// entries returns the buckets of an attempt. One IPv6 client usually has a whole /64.
func (l *attempts) entries(address netip.Addr, name string) (ofAddress, ofName *time.Time) {
	if address.Is6() {
		address = netip.PrefixFrom(address, 64).Masked().Addr()
	}
	return &l.addresses[maphash.Comparable(l.seed, address.As16())%buckets], &l.names[maphash.String(l.seed, name)%buckets]
}

// admit returns how long the client must wait, or 0. If it is 0 and count is set, the attempt counts as failed.
func (l *attempts) admit(now time.Time, address netip.Addr, name string, count bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	ofAddress, ofName := l.entries(address, name)
	wait := max(perAddress.wait(now, *ofAddress), perName.wait(now, *ofName))
	if wait == 0 && count {
		*ofAddress, *ofName = perAddress.add(now, *ofAddress), perName.add(now, *ofName)
	}
	return wait
}

// forgive takes back one attempt that has succeeded. Earlier failures stay, or a user could reset the limit at will.
func (l *attempts) forgive(address netip.Addr, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ofAddress, ofName := l.entries(address, name)
	*ofAddress, *ofName = ofAddress.Add(-perAddress.interval), ofName.Add(-perName.interval)
}

func (a allowance) add(now, forgotten time.Time) time.Time {
	if forgotten.Before(now) {
		forgotten = now
	}
	return forgotten.Add(a.interval)
}

func (a allowance) wait(now, forgotten time.Time) time.Duration {
	return max(0, a.add(now, forgotten).Sub(now)-time.Duration(a.burst)*a.interval)
}
