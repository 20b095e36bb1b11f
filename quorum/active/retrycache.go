package active

// retryCache maps request ids to the recent writes of the open claim. Without it, a retried CreateTopics could fail
// with TOPIC_ALREADY_EXISTS because of its own first attempt. Retries across a failover use the responses stored in the
// metadata instead. The oldest element is evicted first. The zero value is an empty cache.
type retryCache struct {
	byKey map[opKey]*decided
	// order is a ring of the keys in byKey. When it is full, next is the index of the oldest key.
	order []opKey
	next  int
}

// find returns the decision for key, or nil.
func (m *retryCache) find(key opKey) *decided {
	if key == (opKey{}) {
		return nil
	}
	return m.byKey[key]
}

// add stores a decision, unless its request has no id.
func (m *retryCache) add(key opKey, d *decided) {
	if key == (opKey{}) {
		return
	}
	if m.byKey == nil {
		m.byKey = map[opKey]*decided{}
	}
	if len(m.order) < maxRetryCache {
		m.order = append(m.order, key)
	} else {
		delete(m.byKey, m.order[m.next])
		m.order[m.next] = key
		m.next = (m.next + 1) % maxRetryCache
	}
	m.byKey[key] = d
}

func (m *retryCache) clear() { *m = retryCache{} }
