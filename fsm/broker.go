package fsm

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Bounds of a registration (I20). They keep every object small enough for one frame of a snapshot.
const (
	maxListeners   = 64
	maxFeatures    = 256
	maxDirectories = 1024
	// maxStringBytes limits every string that has no limit of its own. It is Kafka's limit for a config value.
	maxStringBytes = 32767
)

// Listener is an endpoint that a process advertises.
type Listener struct {
	// Name is the listener name, for example "PLAINTEXT".
	Name string
	// Host is the advertised host. It is not resolved or normalized.
	Host string
	// Port is never 0.
	Port uint16
	// SecurityProtocol uses Kafka's values: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
	SecurityProtocol int32
}

// Address returns host:port, ready to dial.
func (l Listener) Address() string {
	return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
}

// Feature is a range of levels that a process supports.
type Feature struct {
	// Name of the feature, for example "skiff.version".
	Name string
	// Min and Max are the lowest and highest supported level.
	Min, Max int32
}

// Broker is a broker's registration, like Kafka's BrokerRegistration (KIP-631). It is immutable.
//
// The usual life of a registration:
//
//	          register            unfence
//	(absent) ----------> fenced <---------> active ----> in controlled shutdown
//	                       ^       fence                          | fence
//	                       |                                      v
//	                       +------ new incarnation ------ fenced in controlled shutdown
//
// Fencing and unfencing keep the epoch. A restart changes it, which invalidates the delayed requests of
// the old process (KIP-380). Heartbeat times are not stored here, so an ordinary heartbeat needs no Raft
// entry.
type Broker struct {
	// ID is the broker's node id.
	ID int32
	// Epoch is the metadata offset of this incarnation's RegisterBroker record. So it is unique, and a
	// broker that has applied this offset has caught up with its own registration.
	Epoch int64
	// IncarnationID is new for each start of the process.
	IncarnationID UUID
	// Listeners are in the order of the broker's configuration.
	Listeners []Listener
	// Features are the feature levels that the broker supports.
	Features []Feature
	// Rack is valid only if HasRack is set. Kafka distinguishes an empty rack from a null one.
	Rack    string
	HasRack bool
	// Fenced brokers lead nothing and are not offered to clients. Invariant: I7.
	Fenced bool
	// InControlledShutdown is set while the broker hands over its leaderships.
	InControlledShutdown bool
	// Directories are the uuids of the log directories that are online.
	Directories []UUID
	// CordonedDirectories get no new replicas (KIP-1066). Invariant: a duplicate-free subset of Directories.
	CordonedDirectories []UUID
	// UnwritableDirectories are full or hang. Invariant: a duplicate-free subset of Directories.
	UnwritableDirectories []UUID
	// DiskHung is true if the cause is a hung disk. The broker may then be unable to apply metadata or to serve reads.
	DiskHung bool
	// Hold is set by an operator to drain or fence the broker, and survives broker restarts. Invariant:
	// BROKER_HOLD_FENCED implies Fenced.
	Hold metadatav1.BrokerHold
}

// Active reports whether the broker may lead and join an ISR: unfenced and not in controlled shutdown.
func (b *Broker) Active() bool { return !b.Fenced && !b.InControlledShutdown }

// ServesAsFollower reports whether consumers may read from the broker's followers; see [FeatureFollowerReads].
func (b *Broker) ServesAsFollower() bool {
	return slices.ContainsFunc(b.Features, func(f Feature) bool { return f.Name == FeatureFollowerReads })
}

// Listener returns the endpoint with this name.
func (b *Broker) Listener(name string) (Listener, bool) { return findListener(b.Listeners, name) }

// Record converts the registration to a metadata record.
func (b *Broker) Record() *metadatav1.RegisterBroker {
	r := &metadatav1.RegisterBroker{
		BrokerId:             b.ID,
		IncarnationId:        b.IncarnationID.Bytes(),
		BrokerEpoch:          b.Epoch,
		Listeners:            ListenersProto(b.Listeners),
		Features:             FeaturesProto(b.Features),
		Fenced:               b.Fenced,
		InControlledShutdown: b.InControlledShutdown,
		Directories:          uuidBytes(b.Directories),
		CordonedDirectories:  uuidBytes(b.CordonedDirectories),
		Hold:                 b.Hold,

		UnwritableDirectories: uuidBytes(b.UnwritableDirectories),
		DiskHung:              b.DiskHung,
	}
	if b.HasRack {
		rack := b.Rack
		r.Rack = &rack
	}
	return r
}

// brokerFromRecord converts and validates a record. The caller compares it with the previous registration.
func brokerFromRecord(r *metadatav1.RegisterBroker) (*Broker, error) {
	b := &Broker{
		ID:                   r.GetBrokerId(),
		Epoch:                r.GetBrokerEpoch(),
		HasRack:              r.Rack != nil,
		Rack:                 r.GetRack(),
		Fenced:               r.GetFenced(),
		InControlledShutdown: r.GetInControlledShutdown(),
		Hold:                 r.GetHold(),
		DiskHung:             r.GetDiskHung(),
	}
	if b.ID < 0 {
		return nil, fmt.Errorf("broker id %d is negative", b.ID)
	}
	if len(b.Rack) > maxStringBytes {
		return nil, fmt.Errorf("rack has %d bytes, the limit is %d", len(b.Rack), maxStringBytes)
	}
	var err error
	if b.IncarnationID, err = requireUUID("incarnation id", r.GetIncarnationId()); err != nil {
		return nil, err
	}
	if b.Listeners, err = ListenersFromProto(r.GetListeners()); err != nil {
		return nil, err
	}
	if b.Features, err = FeaturesFromProto(r.GetFeatures()); err != nil {
		return nil, err
	}
	if b.Directories, err = directoriesFromProto(r.GetDirectories()); err != nil {
		return nil, err
	}
	if b.CordonedDirectories, err = directoriesFromProto(r.GetCordonedDirectories()); err != nil {
		return nil, fmt.Errorf("cordoned: %w", err)
	}
	if b.UnwritableDirectories, err = directoriesFromProto(r.GetUnwritableDirectories()); err != nil {
		return nil, fmt.Errorf("unwritable: %w", err)
	}
	return b, b.checkRestrictions()
}

// directoriesFromProto converts a list of log directory ids. It rejects zero and duplicate ids.
func directoriesFromProto(raw [][]byte) ([]UUID, error) {
	if len(raw) > maxDirectories {
		return nil, fmt.Errorf("%d directories, the limit is %d", len(raw), maxDirectories)
	}
	list, err := uuidList("directory", raw)
	if err != nil {
		return nil, err
	}
	seen := make(map[UUID]bool, len(list))
	for _, u := range list {
		if u.IsZero() || seen[u] {
			return nil, fmt.Errorf("directory %s is zero or listed twice", u)
		}
		seen[u] = true
	}
	return list, nil
}

// ListenersFromProto converts listeners. It rejects empty or duplicate names and invalid ports.
func ListenersFromProto(list []*metadatav1.Listener) ([]Listener, error) {
	if len(list) > maxListeners {
		return nil, fmt.Errorf("%d listeners, the limit is %d", len(list), maxListeners)
	}
	var out []Listener
	for _, p := range list {
		l := Listener{Name: p.GetName(), Host: p.GetHost(), Port: uint16(p.GetPort()), SecurityProtocol: p.GetSecurityProtocol()}
		if p.GetPort() == 0 || p.GetPort() > 65535 {
			return nil, fmt.Errorf("listener %q: port %d is not in 1..65535", l.Name, p.GetPort())
		}
		if l.Name == "" || len(l.Name) > maxStringBytes || len(l.Host) > maxStringBytes {
			return nil, fmt.Errorf("listener name is empty or too long (%d bytes), or host is too long (%d bytes); the limit is %d", len(l.Name), len(l.Host), maxStringBytes)
		}
		if _, twice := findListener(out, l.Name); twice {
			return nil, fmt.Errorf("listener %q is listed twice", l.Name)
		}
		out = append(out, l)
	}
	return out, nil
}

// ListenersProto is the reverse of ListenersFromProto.
func ListenersProto(list []Listener) []*metadatav1.Listener {
	var out []*metadatav1.Listener
	for _, l := range list {
		out = append(out,
			&metadatav1.Listener{Name: l.Name, Host: l.Host, Port: uint32(l.Port), SecurityProtocol: l.SecurityProtocol})
	}
	return out
}

// FeaturesFromProto converts feature ranges. It rejects empty or duplicate names and empty ranges.
func FeaturesFromProto(list []*metadatav1.Feature) ([]Feature, error) {
	if len(list) > maxFeatures {
		return nil, fmt.Errorf("%d features, the limit is %d", len(list), maxFeatures)
	}
	var out []Feature
	seen := make(map[string]bool, len(list))
	for _, p := range list {
		f := Feature{Name: p.GetName(), Min: p.GetMinLevel(), Max: p.GetMaxLevel()}
		if f.Name == "" || len(f.Name) > maxStringBytes || seen[f.Name] {
			return nil, fmt.Errorf("feature name %.40q is empty, too long or listed twice", f.Name)
		}
		if f.Min < 0 || f.Max < f.Min {
			return nil, fmt.Errorf("feature %q: invalid level range %d..%d", f.Name, f.Min, f.Max)
		}
		seen[f.Name] = true
		out = append(out, f)
	}
	return out, nil
}

// FeaturesProto is the reverse of FeaturesFromProto.
func FeaturesProto(list []Feature) []*metadatav1.Feature {
	var out []*metadatav1.Feature
	for _, f := range list {
		out = append(out, &metadatav1.Feature{Name: f.Name, MinLevel: f.Min, MaxLevel: f.Max})
	}
	return out
}

func findListener(list []Listener, name string) (Listener, bool) {
	for _, l := range list {
		if l.Name == name {
			return l, true
		}
	}
	return Listener{}, false
}

// SharedAddress returns an address that two processes both advertise. Host names are not resolved.
//
// A loopback address counts only if one of the processes has no other kind. For example, brokers in containers often
// advertise localhost:9092 for local tools, in addition to an address of their own.
func SharedAddress(a, b []Listener) (address string, shared bool) {
	for _, x := range a {
		same := func(y Listener) bool { return x.Port == y.Port && canonicalHost(x.Host) == canonicalHost(y.Host) }
		if !slices.ContainsFunc(b, same) {
			continue
		}
		if isRoutable(x) || !slices.ContainsFunc(a, isRoutable) || !slices.ContainsFunc(b, isRoutable) {
			return x.Address(), true
		}
	}
	return "", false
}

// AddressRival returns another unfenced broker that advertises one of b's addresses, or nil.
func (img *Image) AddressRival(b *Broker) (rival *Broker, address string) {
	for other := range img.Brokers() {
		if other.ID == b.ID || other.Fenced {
			continue
		}
		if address, shared := SharedAddress(b.Listeners, other.Listeners); shared {
			return other, address
		}
	}
	return nil, ""
}

func isRoutable(l Listener) bool {
	ip, err := netip.ParseAddr(canonicalHost(l.Host))
	return err != nil || !ip.IsLoopback()
}

// canonicalHost maps the different spellings of a host to one.
func canonicalHost(host string) string {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if host == "localhost" {
		return "127.0.0.1"
	}
	if !strings.Contains(host, ":") {
		return host
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return host
}
