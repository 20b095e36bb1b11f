package controller

import (
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// quotaKey describes the valid values of a key in Kafka's QuotaConfig.
type quotaKey struct {
	// max is the largest valid value. If whole is set, the value must be an integer.
	max   float64
	whole bool
}

// clientQuotas are the keys for users and client ids. ipQuotas are the keys for IP addresses.
var (
	clientQuotas = map[string]quotaKey{
		fsm.ProducerByteRate:       {max: math.MaxInt64, whole: true},
		fsm.ConsumerByteRate:       {max: math.MaxInt64, whole: true},
		fsm.RequestPercentage:      {max: math.MaxFloat64},
		fsm.ControllerMutationRate: {max: math.MaxFloat64},
	}
	ipQuotas = map[string]quotaKey{fsm.ConnectionCreationRate: {max: math.MaxInt32, whole: true}}
)

// wholeTolerance is the rounding error allowed in integer quotas, which the protocol sends as floats. Kafka's
// ClientQuotaControlManager uses the same value.
const wholeTolerance = 1e-6

// AlterClientQuotas implements Kafka's AlterClientQuotas (KIP-546). Each entity is validated separately and changes
// completely or not at all. Unchanged values write no record.
func AlterClientQuotas(img *fsm.Image, env *Env, req *controllerv1.AlterClientQuotasRequest) Decision[*controllerv1.AlterClientQuotasResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.AlterClientQuotasResponse]{Refused: refused}
	}
	times := map[fsm.QuotaEntity]int{}
	for _, entry := range req.GetEntries() {
		if entity, err := fsm.QuotaEntityFromProto(entry.GetEntity()); err == nil {
			times[entity]++
		}
	}
	reply := &controllerv1.AlterClientQuotasResponse{}
	var records []*metadatav1.Record
	changed := 0
	for _, entry := range req.GetEntries() {
		recs, err := alterQuotas(img, entry, times)
		reply.Entries = append(reply.Entries, &controllerv1.AlterQuotasResult{Entity: entry.GetEntity(), Error: err})
		if records = append(records, recs...); len(recs) > 0 {
			changed++
		}
	}
	batches, refused := env.oneBatch(img, reason("quotas_altered", "quotas of %d entities were altered", changed), records)
	if refused != nil {
		return Decision[*controllerv1.AlterClientQuotasResponse]{Refused: refused}
	}
	return Decision[*controllerv1.AlterClientQuotasResponse]{Batches: batches, Reply: reply}
}

func alterQuotas(img *fsm.Image, entry *controllerv1.AlterQuotas, times map[fsm.QuotaEntity]int) ([]*metadatav1.Record, *controllerv1.Error) {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	entity, err := fsm.QuotaEntityFromProto(entry.GetEntity())
	if err != nil {
		return nil, itemError(invalid, "%s", err)
	}
	if n := times[entity]; n > 1 {
		return nil, itemError(invalid, "%s is in the request %d times", entity, n)
	}
	if e := checkAddress(img, entity); e != nil {
		return nil, e
	}
	wanted := map[string]*float64{}
	for _, change := range entry.GetChanges() {
		if _, twice := wanted[change.GetKey()]; twice {
			return nil, itemError(invalid, "%.60s appears twice in the request", change.GetKey())
		}
		value, err := checkQuota(entity, change)
		if err != nil {
			return nil, err
		}
		wanted[change.GetKey()] = value
	}
	return quotaRecords(img, entity, wanted), nil
}

// checkAddress requires a literal IP address. A host name could resolve differently on each broker. A new quota
// must also use a spelling that brokers look up, or it would have no effect.
func checkAddress(img *fsm.Image, entity fsm.QuotaEntity) *controllerv1.Error {
	if !entity.IP.Given || entity.IP.Default {
		return nil
	}
	address, err := netip.ParseAddr(entity.IP.Name)
	if err != nil {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%.60q is not an IP address", entity.IP.Name)
	}
	_, exists := img.Quota(entity, fsm.ConnectionCreationRate)
	if names := fsm.QuotaAddressNames(address); !exists && !slices.Contains(names, entity.IP.Name) {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "write the IP address %.60q as %s",
			entity.IP.Name, names[0])
	}
	return nil
}

// checkQuota validates a change. It returns the value to store, or nil for a removal.
func checkQuota(entity fsm.QuotaEntity, change *controllerv1.QuotaChange) (*float64, *controllerv1.Error) {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	keys := clientQuotas
	if entity.IP.Given {
		keys = ipQuotas
	}
	key, ok := keys[change.GetKey()]
	if !ok {
		return nil, itemError(invalid, "unknown quota %.60q for %s; expected one of %v",
			change.GetKey(), entity, slices.Sorted(maps.Keys(keys)))
	}
	if change.Value == nil {
		return nil, nil
	}
	value := change.GetValue()
	if key.whole && math.Abs(value-math.Round(value)) <= wholeTolerance {
		value = math.Round(value)
	}
	switch {
	case !(value > 0) || value > key.max || math.IsInf(value, 0): // !(value > 0) also catches NaN
		return nil, itemError(invalid, "%s=%v: must be above 0 and at most %v", change.GetKey(), value, key.max)
	case key.whole && value != math.Trunc(value):
		return nil, itemError(invalid, "%s=%v: must be a whole number", change.GetKey(), value)
	}
	return &value, nil
}

func quotaRecords(img *fsm.Image, entity fsm.QuotaEntity, wanted map[string]*float64) []*metadatav1.Record {
	var records []*metadatav1.Record
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		was, had := img.Quota(entity, key)
		now := wanted[key]
		if (now == nil && !had) || (now != nil && had && was == *now) {
			continue
		}
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_ClientQuota{
			ClientQuota: &metadatav1.ClientQuota{Entity: entity.Proto(), Key: key, Value: now},
		}})
	}
	return records
}
