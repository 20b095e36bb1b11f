package series

import (
	"maps"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTopicsKeepTheirSeries(t *testing.T) {
	c := Chooser[string]{Limits: Limits{Topics: 3, Partitions: 10}}
	type topics = []Candidate[string]
	for i, step := range []struct {
		topics topics
		want   map[string]Detail
	}{
		{topics{
			{"a", 6, false}, {"b", 6, false}, {"c", 4, false}, {"d", 1, false},
		}, map[string]Detail{"a": ByPartition, "b": ByTopic, "c": ByPartition}},
		{topics{
			{"new", 1, false}, {"b", 6, false}, {"c", 4, false}, {"a", 6, false},
		}, map[string]Detail{"a": ByPartition, "b": ByTopic, "c": ByPartition}},
		{topics{
			{"a", 6, true}, {"new", 1, false}, {"b", 6, false}, {"c", 4, false},
		}, map[string]Detail{"b": ByPartition, "c": ByPartition, "new": ByTopic}},
		{topics{{"a", 6, true}, {"c", 11, false}}, map[string]Detail{"a": ByPartition, "c": ByTopic}},
	} {
		if got := c.Choose(step.topics); !maps.Equal(got, step.want) {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
	c.Limits.Partitions = -1
	if got := c.Choose(topics{{"a", 1, false}}); got["a"] != ByTopic {
		t.Errorf("without series by partition: %v", got)
	}
}

func TestLabelsAreShortValidAndDistinct(t *testing.T) {
	long := strings.Repeat("é", 10_000)
	seen := map[string]bool{}
	for _, name := range []string{"", "a?", "a\xff", "a\xfe", "a\x1b[2J", "a\u009b[2J", Label("a\xff"), long + "1", long + "2"} {
		label := Label(name)
		if seen[label] || len(label) > labelBytesMax || !utf8.ValidString(label) || strings.ContainsAny(label, "\x1b\u009b") {
			t.Errorf("%.20q has the label %q", name, label)
		}
		seen[label] = true
	}
	if name := `<b>"billing" eu/1`; Label(name) != name {
		t.Errorf("%s became %s", name, Label(name))
	}
}
