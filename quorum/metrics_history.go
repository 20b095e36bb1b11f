package quorum

// addHistory adds the history's metrics. They are 0 if the history is disabled.
func (g *gauges) addHistory() {
	g.add("skiff_history_failing", "1 while the metadata history cannot be written. This delays snapshots.",
		historyValue(func(s *HistoryStatus) float64 { return boolValue(s.Fault != nil) }))
	g.add("skiff_history_holes", "Gaps in this node's metadata history that are not yet filled from other nodes.",
		historyValue(func(s *HistoryStatus) float64 { return float64(len(s.Holes)) }))
	g.add("skiff_history_missing_records", "Metadata records missing in the gaps of this node's history.", historyValue(func(s *HistoryStatus) float64 {
		missing := int64(0)
		for _, h := range s.Holes {
			missing += h.Next - h.From
		}
		return float64(missing)
	}))
	g.count("skiff_history_refused_total", "History downloads from other nodes that failed verification.", func(n *Node, _ Status) float64 {
		return memberValue(n, func(m *member) float64 { return float64(m.history.backfill.Refused()) })
	})
}

func historyValue(read func(*HistoryStatus) float64) func(*Node, Status) float64 {
	return func(_ *Node, s Status) float64 {
		if s.History == nil {
			return 0
		}
		return read(s.History)
	}
}
