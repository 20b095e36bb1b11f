package quorum

// addHistory adds the gauges of the history. Each is there, as a 0, when none is kept.
func (g *gauges) addHistory() {
	g.add("skiff_history_failing", "1 while the history of the metadata cannot be written; snapshots wait for it, within a bound.",
		historyValue(func(s *HistoryStatus) float64 { return boolValue(s.Fault != nil) }))
	g.add("skiff_history_holes", "Holes in the history that no other node has filled yet.",
		historyValue(func(s *HistoryStatus) float64 { return float64(len(s.Holes)) }))
	g.add("skiff_history_missing_records", "Records of the metadata in these holes.", historyValue(func(s *HistoryStatus) float64 {
		missing := int64(0)
		for _, h := range s.Holes {
			missing += h.Next - h.From
		}
		return float64(missing)
	}))
	g.count("skiff_history_refused_total", "Answers of other nodes that were not the entries that are missing.", func(n *Node, _ Status) float64 {
		return memberValue(n, func(m *member) float64 { return float64(m.history.backfill.Refused()) })
	})
}

// historyValue is 0 where no history is kept.
func historyValue(read func(*HistoryStatus) float64) func(*Node, Status) float64 {
	return func(_ *Node, s Status) float64 {
		if s.History == nil {
			return 0
		}
		return read(s.History)
	}
}
