package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	pagePath = "test/bench/RESULTS.md"
	// publishedSecondsMin is how long each side of a load must have run for the page. Shorter runs exclude writeback.
	publishedSecondsMin = 30
)

// resultsPath is the file with the results that the page shows.
func (s *suite) resultsPath() string { return "test/bench/load/testdata/" + s.name + ".jsonl" }

// publish writes the suite's part of the page, its chart and its results into the tree at root.
func (s *suite) publish(root string, all results) error {
	files, err := s.files(root, all)
	if err != nil {
		return fmt.Errorf("write %s: %w", pagePath, err)
	}
	for path, content := range files {
		path = filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// files returns what publish writes, by path. It leaves out the earlier Skiff, because the page describes one build.
func (s *suite) files(root string, all results) (map[string][]byte, error) {
	all = slices.DeleteFunc(slices.Clone(all), func(r result) bool { return strings.HasSuffix(r.Side, earlier("")) })
	if err := s.checkComplete(all); err != nil {
		return nil, err
	}
	page, err := os.ReadFile(filepath.Join(root, pagePath))
	if err != nil {
		return nil, err
	}
	begin, end := fmt.Sprintf("<!-- results of %s: begin -->\n",
		s.name), fmt.Sprintf("<!-- results of %s: end -->\n", s.name)
	head, rest, _ := strings.Cut(string(page), begin)
	_, tail, found := strings.Cut(rest, end)
	if !found {
		return nil, fmt.Errorf("the page lacks the lines %q and %q", begin, end)
	}
	files := map[string][]byte{s.resultsPath(): all.encode(), pagePath: []byte(head + begin + s.markdown(all) + end + tail)}
	if s.panels != nil {
		files["docs/images/"+s.name+".svg"] = chart(s.panels, all)
	}
	return files, nil
}

// checkComplete returns an error unless every side of every load has run long enough. The limit may be missing.
// So may a whole load outside the chart, and the page then says so.
func (s *suite) checkComplete(all results) error {
	for _, l := range s.loads {
		if all.first(l.name) == nil && s.panels != nil &&
			!slices.ContainsFunc(s.panels, func(p panel) bool { return p.load == l.name }) {
			continue
		}
		for _, side := range l.sides {
			seconds := 0.0
			for _, r := range all.of(l.name, side.name) {
				seconds += r.Seconds
			}
			if s.faults && len(all.of(l.name, side.name)) < s.rounds {
				return fmt.Errorf("%s has fewer than %d rounds on %s; remove its lines from the file of -out, and run it again",
					l.name, s.rounds, side.name)
			}
			if !s.faults && seconds < publishedSecondsMin && (seconds > 0 || side.system != limit) {
				return fmt.Errorf("%s ran for %.1f s on %s, expected at least %d s; remove its lines from the file of -out, and run it with all systems and longer turns",
					l.name, seconds, side.name, publishedSecondsMin)
			}
		}
	}
	return nil
}

func (s *suite) markdown(all results) string {
	var out strings.Builder
	fmt.Fprintf(&out, "\n| %s |\n|%s\n", strings.Join(headings, " | "), strings.Repeat("---|", len(headings)))
	previous := ""
	for _, cells := range s.table(all) {
		name, title := cells[0], ""
		if name != previous {
			title = s.loads[slices.IndexFunc(s.loads, func(l load) bool { return l.name == name })].title + " (`" + name + "`)"
			if congestion := all.first(name).Congestion; congestion != "" {
				title += ", with " + congestion
			}
		}
		previous = name
		fmt.Fprintf(&out, "| %s | %s |\n", title, strings.Join(cells[1:], " | "))
	}
	for _, l := range s.loads {
		if all.first(l.name) == nil {
			fmt.Fprintf(&out, "| %s (`%s`) | | not measured | | |\n", l.title, l.name)
		}
	}
	fmt.Fprintf(&out, "\nEach figure is the median of the rounds (range). %s\n\n", strings.Join(all.conditions(), " "))
	return out.String()
}
