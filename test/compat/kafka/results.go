package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// status is how a test ended. shim/Attempt.java chooses it.
type status string

const (
	passed status = "passed"
	failed status = "failed"
	// crashed means that a process of Skiff panicked. No entry of the list and no retry excuses that.
	crashed status = "crashed"
	// irrelevant means that the test started no server, or that it stopped at one of its own assumptions.
	irrelevant status = "irrelevant"
)

// result is one line of results.jsonl.
type result struct {
	Test    string  `json:"test"`
	Status  status  `json:"status"`
	Failure string  `json:"failure,omitempty"`
	Seconds float64 `json:"seconds"`
	// Build identifies the tested binary.
	Build string `json:"build"`
	// Earlier is the failure of the attempt before, if that tested the same build.
	Earlier string `json:"earlier,omitempty"`
}

// journal holds the last result of each test. It appends every result to a file, so that a run can be resumed.
type journal struct {
	mu   sync.Mutex // guards the following
	file *os.File
	last map[string]result
}

// openJournal reads the results in dir, and removes those of the tests in forget.
func openJournal(dir string, forget []test) (*journal, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "results.jsonl")
	earlier, err := readLines[result](path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	j := &journal{last: map[string]result{}}
	if j.file, err = os.Create(path); err != nil {
		return nil, err
	}
	for _, r := range earlier {
		if !slices.ContainsFunc(forget, func(t test) bool { return t.name == r.Test }) {
			err = errors.Join(err, j.add(r))
		}
	}
	return j, err
}

func (j *journal) add(r result) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if before := j.last[r.Test]; before.Build == r.Build && before.Status == failed {
		r.Earlier = before.Failure
	}
	j.last[r.Test] = r
	encoder := json.NewEncoder(j.file)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(r)
}

// readLines reads a file with one JSON value in each line.
func readLines[T any](path string) ([]T, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var values []T
	for line := range bytes.Lines(content) {
		var value T
		if err := json.Unmarshal(line, &value); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", path, len(values)+1, err)
		}
		values = append(values, value)
	}
	return values, nil
}
