package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"net/netip"
	"strings"

	"github.com/benbjohnson/immutable"
	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxQuotas bounds the quotas of a cluster (I20).
const maxQuotas = 100_000

// QuotaEntity selects the clients that a quota applies to, by user, client id or IP address (KIP-546).
//
// An absent part differs from a default one. These are three entities, each with its own quotas: user alice; user
// alice with the default client id; user alice with client id "app".
type QuotaEntity struct {
	// Invariant: at least one part is given, and IP is never combined with the others.
	User, ClientID, IP QuotaPart
}

// QuotaPart is one component of a QuotaEntity.
type QuotaPart struct {
	// Given is true if the entity has this component. Default is true if it matches every name without a quota of its
	// own.
	Given, Default bool
	// Name is empty if Default is true.
	Name string
}

// Quota is one limit for one entity.
type Quota struct {
	Entity QuotaEntity
	// Key is Kafka's name of the limit, for example "producer_byte_rate".
	Key string
	// Value is positive and finite. Its unit depends on Key.
	Value float64
}

// quotaID is the key of Image.quotas.
type quotaID struct {
	entity QuotaEntity
	key    string
}

func compareQuotaIDs(a, b quotaID) int {
	return cmp.Or(compareParts(a.entity.User, b.entity.User), compareParts(a.entity.ClientID, b.entity.ClientID),
		compareParts(a.entity.IP, b.entity.IP), strings.Compare(a.key, b.key))
}

func compareParts(a, b QuotaPart) int {
	return cmp.Or(compareBools(a.Given, b.Given), compareBools(a.Default, b.Default), strings.Compare(a.Name, b.Name))
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// QuotaEntityFromProto converts and validates an entity.
func QuotaEntityFromProto(parts []*metadatav1.QuotaEntity) (QuotaEntity, error) {
	var e QuotaEntity
	for _, p := range parts {
		to := map[string]*QuotaPart{"user": &e.User, "client-id": &e.ClientID, "ip": &e.IP}[p.GetType()]
		if to == nil {
			return e, fmt.Errorf("entity type %.60q is not user, client-id or ip", p.GetType())
		}
		if to.Given {
			return e, fmt.Errorf("entity type %s is given twice", p.GetType())
		}
		if p.Name != nil && (p.GetName() == "" || len(p.GetName()) > maxStringBytes) {
			return e, fmt.Errorf("the name of the %s has %d bytes, want 1 to %d", p.GetType(), len(p.GetName()), maxStringBytes)
		}
		*to = QuotaPart{Given: true, Default: p.Name == nil, Name: p.GetName()}
	}
	switch {
	case !e.User.Given && !e.ClientID.Given && !e.IP.Given:
		return e, fmt.Errorf("the entity needs a user, client-id or ip")
	case e.IP.Given && (e.User.Given || e.ClientID.Given):
		return e, fmt.Errorf("ip cannot be combined with user or client-id")
	}
	return e, nil
}

// Proto returns the protobuf form, sorted by entity type.
func (e QuotaEntity) Proto() []*metadatav1.QuotaEntity {
	var parts []*metadatav1.QuotaEntity
	for _, p := range []struct {
		of   QuotaPart
		name string
	}{{e.ClientID, "client-id"}, {e.IP, "ip"}, {e.User, "user"}} {
		if !p.of.Given {
			continue
		}
		part := &metadatav1.QuotaEntity{Type: p.name}
		if !p.of.Default {
			part.Name = proto.String(p.of.Name)
		}
		parts = append(parts, part)
	}
	return parts
}

// String returns for example "default client-id, user alice".
func (e QuotaEntity) String() string {
	var words []string
	for _, p := range e.Proto() {
		if p.Name == nil {
			words = append(words, "default "+p.GetType())
			continue
		}
		words = append(words, p.GetType()+" "+p.GetName())
	}
	return strings.Join(words, ", ")
}

// Quotas yields all quotas, by entity and key.
func (img *Image) Quotas() iter.Seq[Quota] {
	return func(yield func(Quota) bool) {
		for it := img.quotas.Iterator(); !it.Done(); {
			if id, value, _ := it.Next(); !yield(Quota{Entity: id.entity, Key: id.key, Value: value}) {
				return
			}
		}
	}
}

// Quota returns the value of a key for exactly this entity. It does not fall back to defaults.
func (img *Image) Quota(e QuotaEntity, key string) (float64, bool) {
	return img.quotas.Get(quotaID{e, key})
}

// Record converts the quota to a metadata record.
func (q Quota) Record() *metadatav1.ClientQuota {
	return &metadatav1.ClientQuota{Entity: q.Entity.Proto(), Key: q.Key, Value: proto.Float64(q.Value)}
}

// quotaFromRecord converts and validates a record. set is false if the record removes the quota.
func quotaFromRecord(r *metadatav1.ClientQuota) (q Quota, set bool, err error) {
	if q.Entity, err = QuotaEntityFromProto(r.GetEntity()); err != nil {
		return q, false, err
	}
	if q.Key = r.GetKey(); q.Key == "" || len(q.Key) > maxStringBytes {
		return q, false, fmt.Errorf("key has %d bytes, want 1 to %d", len(q.Key), maxStringBytes)
	}
	if q.Value = r.GetValue(); r.Value != nil && !isQuota(q.Value) {
		return q, false, fmt.Errorf("%s=%v must be positive and finite", q.Key, q.Value)
	}
	return q, r.Value != nil, nil
}

// isQuota reports whether v is positive and finite. That also excludes NaN and -0, for which == and the digest would
// disagree.
func isQuota(v float64) bool { return v > 0 && !math.IsInf(v, 1) }

func (q Quota) id() quotaID { return quotaID{q.Entity, q.Key} }

func (q Quota) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], quotaObject)
	for _, p := range []QuotaPart{q.Entity.User, q.Entity.ClientID, q.Entity.IP} {
		c = c.bool(p.Given).bool(p.Default).string(p.Name)
	}
	c = c.string(q.Key)
	c = c.int64(int64(math.Float64bits(q.Value))) //nolint:gosec // the bits, not the number
	return c.sum()
}

// clientQuota sets or removes a quota.
func (f *fold) clientQuota(r *metadatav1.ClientQuota) error {
	q, set, err := quotaFromRecord(r)
	if err != nil {
		return violation(0, "quota", "%v", err)
	}
	if set {
		return quotaTable.set(f, q.id(), q.Value)
	}
	quotaTable.delete(f, q.id())
	return nil
}

var quotaTable = &table[quotaID, float64]{
	name: "quotas", limit: maxQuotas, compare: compareQuotaIDs, field: "client_quota",
	in:      func(img *Image) **immutable.SortedMap[quotaID, float64] { return &img.quotas },
	changed: func(d *Delta) *[]quotaID { return &d.quotas },
	sum:     func(id quotaID, v float64) sum { return Quota{id.entity, id.key, v}.sum() },
	record: func(id quotaID, v float64) *metadatav1.Record {
		q := Quota{id.entity, id.key, v}
		return &metadatav1.Record{Kind: &metadatav1.Record_ClientQuota{ClientQuota: q.Record()}}
	},
	parse: func(r *metadatav1.Record) (quotaID, float64, error) {
		q, set, err := quotaFromRecord(r.GetClientQuota())
		if err == nil && !set {
			err = fmt.Errorf("quota %s has no value", q.Key)
		}
		return q.id(), q.Value, err
	},
	line: func(id quotaID, v float64) string { return fmt.Sprintf("quota of %s %s=%v", id.entity, id.key, v) },
}

// The keys of quotas, as in Kafka's QuotaConfig.
const (
	// ProducerByteRate and ConsumerByteRate are bytes per second on each broker (KIP-13).
	ProducerByteRate = "producer_byte_rate"
	ConsumerByteRate = "consumer_byte_rate"
	// RequestPercentage is a share of one thread's time on each broker. 200 means two threads (KIP-124).
	RequestPercentage = "request_percentage"
	// ControllerMutationRate is partitions created or deleted per second (KIP-599).
	ControllerMutationRate = "controller_mutation_rate"
	// ConnectionCreationRate is new connections per second from one IP address to each broker (KIP-612).
	ConnectionCreationRate = "connection_creation_rate"
)

// ClientQuota returns the quota that applies to a client. Its Value is 0 if there is none.
//
// The result's Entity names the clients that share the quota, so it never has a default part. For example, a quota for
// the default user gives "user alice" for alice and "user bob" for bob.
//
// Precedence is as in Kafka's DefaultQuotaCallback: the named user, the default user, then no user. Within each: the
// named client id, the default client id, then no client id.
func (img *Image) ClientQuota(user, clientID, key string) Quota {
	if img.quotas.Len() == 0 {
		return Quota{}
	}
	for _, u := range matchingParts(user) {
		for _, c := range matchingParts(clientID) {
			if value, ok := img.Quota(QuotaEntity{User: u, ClientID: c}, key); ok {
				return Quota{Entity: QuotaEntity{User: u.resolve(user), ClientID: c.resolve(clientID)}, Key: key, Value: value}
			}
		}
	}
	return Quota{}
}

// matchingParts returns the parts that match a name, in order of precedence.
func matchingParts(name string) [3]QuotaPart {
	return [3]QuotaPart{{Given: true, Name: name}, {Given: true, Default: true}, {}}
}

// resolve replaces a default part with name.
func (p QuotaPart) resolve(name string) QuotaPart {
	if p.Default {
		return QuotaPart{Given: true, Name: name}
	}
	return p
}

// ConnectionQuota is like ClientQuota, for the connection_creation_rate of an IP address.
func (img *Image) ConnectionQuota(address netip.Addr) Quota {
	if img.quotas.Len() == 0 || !address.IsValid() {
		return Quota{}
	}
	names := QuotaAddressNames(address)
	own := QuotaPart{Given: true, Name: names[0]}
	for _, ip := range []QuotaPart{own, {Given: true, Name: names[len(names)-1]}, {Given: true, Default: true}} {
		if value, ok := img.Quota(QuotaEntity{IP: ip}, ConnectionCreationRate); ok {
			return Quota{Entity: QuotaEntity{IP: own}, Key: ConnectionCreationRate, Value: value}
		}
	}
	return Quota{}
}

// QuotaAddressNames returns the spellings under which ConnectionQuota finds an address. IPv6 has two: the short one of
// RFC 5952 ("::1"), and the one that Java prints ("0:0:0:0:0:0:0:1").
func QuotaAddressNames(address netip.Addr) []string {
	if address = address.Unmap().WithZone(""); !address.Is6() {
		return []string{address.String()}
	}
	bytes, groups := address.As16(), make([]string, 8)
	for i := range groups {
		groups[i] = fmt.Sprintf("%x", int(bytes[2*i])<<8|int(bytes[2*i+1]))
	}
	return []string{address.String(), strings.Join(groups, ":")}
}
