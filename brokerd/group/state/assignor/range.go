package assignor

// Range splits each topic into consecutive ranges, one for each subscriber. So a member gets the same partition numbers
// of topics with equal partition counts and subscribers, which a join of streams needs.
// It ignores previous assignments.
func Range(g Group) [][]Partition {
	result := make([][]Partition, len(g.Members))
	for _, p := range g.pools() {
		for _, t := range p.topics {
			share, extra := int(t.Partitions)/len(p.members), int(t.Partitions)%len(p.members)
			for i, next := 0, int32(0); next < t.Partitions; i++ {
				size := share
				if i < extra {
					size++
				}
				for range size {
					result[p.members[i]] = append(result[p.members[i]], Partition{t.ID, next})
					next++
				}
			}
		}
	}
	return sortEach(result)
}
