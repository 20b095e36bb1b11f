package fsm

import "github.com/benbjohnson/immutable"

// ACLSet is the ACLs of an image. Holding it does not keep the rest of the image in memory. The zero value is empty.
//
// A fold that changes no ACL keeps the set, so == is a quick test that nothing has changed.
type ACLSet struct {
	byID *immutable.SortedMap[UUID, ACL]
}

// ACLSet returns the image's ACLs.
func (img *Image) ACLSet() ACLSet { return ACLSet{img.acls} }

// Get returns the entry with this id.
func (s ACLSet) Get(id UUID) (ACL, bool) {
	if s.byID == nil {
		return ACL{}, false
	}
	return s.byID.Get(id)
}

// ChangedSince returns the ids of the entries in which two sets differ. It visits every entry, so use a Delta where
// there is one.
func (s ACLSet) ChangedSince(old ACLSet) []UUID {
	var ids []UUID
	merge(old.orEmpty(), s.orEmpty(), func(id UUID, a, b ACL) {
		if a != b {
			ids = append(ids, id)
		}
	})
	return ids
}

func (s ACLSet) orEmpty() *immutable.SortedMap[UUID, ACL] {
	if s.byID == nil {
		return immutable.NewSortedMap[UUID, ACL](byUUID)
	}
	return s.byID
}
