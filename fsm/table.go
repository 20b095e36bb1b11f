package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/benbjohnson/immutable"
	"google.golang.org/protobuf/reflect/protoreflect"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// table describes one kind of object that an image keeps in a sorted map, and that a snapshot stores as one record for
// each object. It holds no objects itself. The zero value of V is never stored.
type table[K, V comparable] struct {
	// name is the kind in the plural, for errors.
	name string
	// limit bounds the number of objects (I20).
	limit int
	// public is true if Describe on the cluster may read the objects. Otherwise [Image.Public] omits them, and their
	// records need a case in blankRecord.
	public bool
	// compare orders the map, the Delta and the snapshot.
	compare compareFunc[K]
	// in and changed return the kind's fields of an Image and of a Delta.
	in      func(*Image) **immutable.SortedMap[K, V]
	changed func(*Delta) *[]K
	// sum hashes an object for the digest.
	sum func(K, V) sum
	// field names the kind of Record that holds an object in a snapshot. parse validates it.
	field  protoreflect.Name
	record func(K, V) *metadatav1.Record
	parse  func(*metadatav1.Record) (K, V, error)
	// fits, if not nil, checks an object against the rest of the image.
	fits func(*Image, K, V) *Violation
	// line returns an object's line in [Describe], and change yields its differences in [Changes]. They are nil if those
	// functions show the kind earlier, beside related objects.
	line   func(K, V) string
	change func(w *changeWalk, key K, old, now V)
}

// anyTable is a table of any key and value, for the steps that loop over all kinds.
type anyTable interface {
	reset(*Image)
	hide(*Image)
	total(*Image) sum
	check(*Image) *Violation
	diff(d *Delta, old, now *Image)
	sortChanged(*Delta)
	hasChanged(*Delta) bool
	describe(*strings.Builder, *Image)
	changes(*changeWalk)
	write(*snapshotWriter, *Image)
	newReader(keep bool) (recordKind uint32, r tableReader)
}

// set adds or replaces an object, and keeps the digest and the Delta current. It fails if there are too many.
func (t *table[K, V]) set(f *fold, key K, value V) error {
	t.touch(f, key)
	f.add(t.sum(key, value))
	m := t.in(f.img)
	*m = (*m).Set(key, value)
	if v := t.checkLimit(f.img); v != nil {
		return v
	}
	return nil
}

// delete removes an object like set adds one, and reports whether it existed.
func (t *table[K, V]) delete(f *fold, key K) bool {
	exists := t.touch(f, key)
	if m := t.in(f.img); exists {
		*m = (*m).Delete(key)
	}
	return exists
}

// touch lists key in the Delta, and removes its object from the digest.
func (t *table[K, V]) touch(f *fold, key K) (exists bool) {
	keys := t.changed(f.delta)
	*keys = append(*keys, key)
	old, exists := (*t.in(f.img)).Get(key)
	if exists {
		f.remove(t.sum(key, old))
	}
	return exists
}

// reset gives img an empty map.
func (t *table[K, V]) reset(img *Image) { *t.in(img) = immutable.NewSortedMap[K, V](t.compare) }

// hide removes the objects of a private kind from img and from its sum.
func (t *table[K, V]) hide(img *Image) {
	if !t.public {
		img.objects = img.objects.sub(t.total(img))
		t.reset(img)
	}
}

// total recomputes the sum of the hashes.
func (t *table[K, V]) total(img *Image) (objects sum) {
	for key, value := range sortedPairs(*t.in(img)) {
		objects = objects.add(t.sum(key, value))
	}
	return objects
}

// check converts each object to a record and back, so that an image is validated by the same code as the log.
func (t *table[K, V]) check(img *Image) *Violation {
	for key, value := range sortedPairs(*t.in(img)) {
		if k, v, err := t.parse(t.record(key, value)); err != nil {
			return violation(0, t.name, "%v: %v", key, err)
		} else if k != key || !t.same(key, v, value) {
			return violation(0, t.name, "%v differs from its own record", key)
		}
		if t.fits != nil {
			if v := t.fits(img, key, value); v != nil {
				return v
			}
		}
	}
	return t.checkLimit(img)
}

func (t *table[K, V]) checkLimit(img *Image) *Violation {
	if n := (*t.in(img)).Len(); n > t.limit {
		return violation(20, t.name, "count %d exceeds the limit of %d", n, t.limit)
	}
	return nil
}

// same reports whether two objects are equal. Different pointers can lead to equal objects, so it also compares hashes.
func (t *table[K, V]) same(key K, a, b V) bool {
	var none V
	return a == b || a != none && b != none && t.sum(key, a) == t.sum(key, b)
}

func (t *table[K, V]) diff(d *Delta, old, now *Image) {
	keys := t.changed(d)
	merge(*t.in(old), *t.in(now), func(key K, a, b V) {
		if !t.same(key, a, b) {
			*keys = append(*keys, key)
		}
	})
}

func (t *table[K, V]) sortChanged(d *Delta) {
	if keys := t.changed(d); len(*keys) > 1 {
		slices.SortFunc(*keys, t.compare)
		*keys = slices.Compact(*keys)
	}
}

func (t *table[K, V]) hasChanged(d *Delta) bool { return len(*t.changed(d)) > 0 }

func (t *table[K, V]) describe(b *strings.Builder, img *Image) {
	if t.line != nil {
		for key, value := range sortedPairs(*t.in(img)) {
			fmt.Fprintln(b, t.line(key, value))
		}
	}
}

func (t *table[K, V]) changes(w *changeWalk) {
	if t.change != nil {
		merge(*t.in(w.old), *t.in(w.now), func(key K, a, b V) { t.change(w, key, a, b) })
	}
}

func (t *table[K, V]) write(s *snapshotWriter, img *Image) {
	for key, value := range sortedPairs(*t.in(img)) {
		s.record(t.record(key, value))
	}
}

// tableReader reads the records of one table from one snapshot.
type tableReader interface {
	// read validates the next record, also its order, and returns the hash of its object.
	read(*metadatav1.Record) (sum, error)
	// store puts the objects into img. The reader must be one that keeps them.
	store(img *Image)
}

// newReader returns a reader, and the kind of record that it reads. Unless keep is true, it needs constant memory.
func (t *table[K, V]) newReader(keep bool) (uint32, tableReader) {
	r := &rows[K, V]{table: t}
	if keep {
		r.kept = immutable.NewSortedMapBuilder[K, V](t.compare)
	}
	return recordKindNamed(t.field), r
}

// rows implements tableReader.
type rows[K, V comparable] struct {
	*table[K, V]
	last *K
	kept *immutable.SortedMapBuilder[K, V]
}

func (r *rows[K, V]) read(record *metadatav1.Record) (sum, error) {
	key, value, err := r.parse(record)
	if err != nil {
		return sum{}, err
	}
	if r.last != nil && r.compare(*r.last, key) >= 0 {
		return sum{}, errOutOfOrder(recordKind(record))
	}
	if r.last = &key; r.kept != nil {
		r.kept.Set(key, value)
	}
	return r.sum(key, value), nil
}

func (r *rows[K, V]) store(img *Image) { *r.in(img) = r.kept.Map() }
