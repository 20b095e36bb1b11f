package fsm

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// MaxDenials bounds the denied certificates of a cluster (I20).
const MaxDenials = 10_000

// Denial makes all nodes refuse the certificates with one name. Denials can be compared with ==.
type Denial struct {
	// Name is a node name, a principal or the fingerprint of a key. The fold does not parse it.
	Name string
	// Reason is the operator's note. It may be empty.
	Reason string
	TimeMs int64
	// SuccessorKey, if set, is the fingerprint of a key that still works under Name. So do all certificates that became
	// valid after SuccessorNotBeforeMs, which lets the successor renew its own.
	SuccessorKey         string
	SuccessorNotBeforeMs int64
}

// String returns the name, and which of its certificates still work.
func (d Denial) String() string {
	if d.SuccessorKey == "" {
		return d.Name
	}
	return fmt.Sprintf("%s, except %s and certificates issued after %s",
		d.Name, d.SuccessorKey, time.UnixMilli(d.SuccessorNotBeforeMs).UTC().Format(time.RFC3339))
}

// Record converts the denial to a metadata record.
func (d Denial) Record() *metadatav1.DeniedCertificate {
	return &metadatav1.DeniedCertificate{
		Name: d.Name, Reason: d.Reason, TimeMs: d.TimeMs,
		SuccessorKey: d.SuccessorKey, SuccessorNotBeforeMs: d.SuccessorNotBeforeMs,
	}
}

// DenialFromRecord converts a record. It fails if the fold would reject the record.
func DenialFromRecord(r *metadatav1.DeniedCertificate) (Denial, error) {
	d := Denial{
		Name: r.GetName(), Reason: r.GetReason(), TimeMs: r.GetTimeMs(),
		SuccessorKey: r.GetSuccessorKey(), SuccessorNotBeforeMs: r.GetSuccessorNotBeforeMs(),
	}
	switch {
	case max(len(d.Reason), len(d.SuccessorKey)) > maxStringBytes:
		return d, fmt.Errorf("the reason or the successor's key has more than %d bytes", maxStringBytes)
	case d.SuccessorKey == "" && d.SuccessorNotBeforeMs != 0:
		return d, errors.New("the successor has a time, but no key")
	}
	return d, checkText("name", d.Name)
}

// Denial returns the denial of a name.
func (img *Image) Denial(name string) (Denial, bool) { return img.denials.Get(name) }

// Denials yields the denials by name.
func (img *Image) Denials() iter.Seq[Denial] { return sortedValues(img.denials) }

// NumDenials returns the number of denied names.
func (img *Image) NumDenials() int { return img.denials.Len() }

func (d Denial) sum() sum {
	var buf canonicalBuf
	return newCanonical(buf[:], denialObject).string(d.Name).string(d.Reason).int64(d.TimeMs).string(d.SuccessorKey).int64(d.SuccessorNotBeforeMs).sum()
}

var denialTable = &table[string, Denial]{
	name: "denied certificates", limit: MaxDenials, public: true, compare: byName, field: "denied_certificate",
	in:      func(img *Image) **immutable.SortedMap[string, Denial] { return &img.denials },
	changed: func(d *Delta) *[]string { return &d.Security.Denials },
	sum:     func(_ string, d Denial) sum { return d.sum() },
	record: func(_ string, d Denial) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_DeniedCertificate{DeniedCertificate: d.Record()}}
	},
	parse: func(r *metadatav1.Record) (string, Denial, error) {
		d, err := DenialFromRecord(r.GetDeniedCertificate())
		return d.Name, d, err
	},
	line: func(_ string, d Denial) string { return fmt.Sprintf("denied %s at %d %q", d, d.TimeMs, d.Reason) },
	change: func(w *changeWalk, name string, a, b Denial) {
		w.setting("certificate", name, "denial", a.String(), b.String())
	},
}

// deniedCertificate sets the denial of a name.
func (f *fold) deniedCertificate(r *metadatav1.DeniedCertificate) error {
	d, err := DenialFromRecord(r)
	if err != nil {
		return violation(0, "denied certificate", "%v", err)
	}
	return denialTable.set(f, d.Name, d)
}

func (f *fold) removeDeniedCertificate(r *metadatav1.RemoveDeniedCertificate) error {
	if !denialTable.delete(f, r.GetName()) {
		return violation(0, "denied certificate", "%.100q is not denied", r.GetName())
	}
	return nil
}
