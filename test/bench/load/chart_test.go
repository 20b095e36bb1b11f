package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestChartOfThePerformancePageShowsTheRecordedRuns(t *testing.T) {
	results, err := os.ReadFile("testdata/brokers.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	published, err := os.ReadFile("../../../docs/images/brokers.svg")
	if err != nil {
		t.Fatal(err)
	}
	var drawn bytes.Buffer
	if err := chart(bytes.NewReader(results), &drawn); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(drawn.Bytes(), published) {
		t.Error("docs/images/brokers.svg is out of date; write it with `go run ./test/bench/load chart`, from testdata/brokers.jsonl")
	}
	withoutKafka := strings.ReplaceAll(string(results), `"kafka"`, `"other"`)
	if err := chart(strings.NewReader(withoutKafka), &drawn); err == nil {
		t.Error("a chart was drawn without Kafka's runs")
	}
}
