package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"
)

// totals counts the records of one turn. A record that fails makes the whole turn fail.
type totals struct {
	records int64
	// latencies is empty unless the workload times each record.
	latencies []time.Duration
	// took replaces the duration of the turn, if the client reports its own.
	took time.Duration
}

// machine describes the conditions of a run.
// Every result has a copy, so that the results of several runs can be merged.
type machine struct {
	Cores int `json:"cores"`
	// Congestion is the congestion control that test/bench/cubic.sh has set. It is empty for the default of the machine.
	Congestion string `json:"congestion,omitempty"`
	// SyncMs is the median time of a small synced append. DiskMBPerSecond is the rate at which each broker's disk takes
	// synced data while all three write. Only a suite with its own disks measures them.
	SyncMs          float64 `json:"sync_ms,omitempty"`
	DiskMBPerSecond float64 `json:"disk_mb_per_second,omitempty"`
	// WarmAgreed is false if Kafka's warm-up ended at its time limit.
	WarmSeconds float64 `json:"warm_seconds,omitempty"`
	WarmAgreed  bool    `json:"warm_agreed,omitempty"`
}

func (m machine) warmUp() string {
	if m.WarmSeconds == 0 {
		return "Kafka was not warmed up."
	}
	if m.WarmAgreed {
		return fmt.Sprintf("Kafka was warmed up for %.0f s, until two rounds agreed.", m.WarmSeconds)
	}
	return fmt.Sprintf("Kafka's warm-up reached its time limit after %.0f s, so Kafka may still become faster.",
		m.WarmSeconds)
}

// result is what one turn measured.
type result struct {
	Load    string `json:"load"`
	Side    string `json:"side"`
	Round   int    `json:"round"`
	Version string `json:"version,omitempty"`

	Seconds float64 `json:"seconds"`
	// Records have values of recordBytes. Only the values count as bytes.
	Records int64 `json:"records"`
	// CPUSeconds is the user and system time of all servers, including the controllers and the JVM's compiler.
	CPUSeconds    float64 `json:"cpu_seconds"`
	ResidentBytes int64   `json:"resident_bytes"`
	P50Ms         float64 `json:"p50_ms,omitempty"`
	P99Ms         float64 `json:"p99_ms,omitempty"`
	// DiskRequests and DiskBytes count the writes to all three disks, including a sync after the turn. They are 0 unless
	// each broker has its own disk.
	DiskRequests int64 `json:"disk_requests,omitempty"`
	DiskBytes    int64 `json:"disk_bytes,omitempty"`

	machine
}

// measure runs the topic's workload, and fills in what it measured.
func (r *result) measure(ctx context.Context, t *topic, span time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, span+patience)
	defer cancel()
	run, err := t.load.work(ctx, t)
	if err != nil {
		return err
	}
	first, err := t.system.usage()
	if err != nil {
		return err
	}
	began := time.Now()
	sum, err := run(ctx, span)
	if err != nil {
		return err
	}
	r.Seconds, r.Records = cmp.Or(sum.took, time.Since(began)).Seconds(), sum.records
	last, err := t.system.usage()
	r.CPUSeconds, r.ResidentBytes = (last.CPU - first.CPU).Seconds(), last.ResidentBytes
	if n := len(sum.latencies); n > 0 {
		slices.Sort(sum.latencies)
		r.P50Ms, r.P99Ms = milliseconds(sum.latencies[(n-1)/2]), milliseconds(sum.latencies[(n-1)*99/100])
	}
	return err
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }

func (r result) bytes() float64 { return float64(r.Records * recordBytes) }

func (r result) String() string {
	text := fmt.Sprintf("%-18s %-24s", r.Load, r.Side)
	for _, u := range []*unit{mbPerSecond, cpuPerGB, cpuPerRecord, p50, p99, diskRequests} {
		if value := u.of(r); value > 0 {
			text += fmt.Sprintf("  %7s %s", number(value), u.name)
		}
	}
	return text
}

// unit is a value that a result has.
type unit struct {
	name         string
	moreIsBetter bool
	of           func(result) float64
}

var (
	mbPerSecond      = &unit{"MB/s", true, func(r result) float64 { return r.bytes() / 1e6 / r.Seconds }}
	recordsPerSecond = &unit{"records/s", true, func(r result) float64 { return float64(r.Records) / r.Seconds }}
	cpuPerGB         = &unit{"CPU s/GB", false, func(r result) float64 { return r.CPUSeconds * 1e9 / r.bytes() }}
	cpuPerRecord     = &unit{"CPU µs/record", false, func(r result) float64 { return r.CPUSeconds * 1e6 / float64(r.Records) }}
	p50              = &unit{"p50 ms", false, func(r result) float64 { return r.P50Ms }}
	p99              = &unit{"p99 ms", false, func(r result) float64 { return r.P99Ms }}
	residentMB       = &unit{"resident MB", false, func(r result) float64 { return float64(r.ResidentBytes) / 1e6 }}
	diskRequests     = &unit{"writes/s of a disk", false, func(r result) float64 {
		return float64(r.DiskRequests) / replicas / r.Seconds
	}}
	writtenPerByte = &unit{"bytes written/byte", false, func(r result) float64 { return float64(r.DiskBytes) / replicas / r.bytes() }}
)

// results holds turns in the order in which they ran. Their file has one line of JSON for each.
type results []result

// of returns the turns of one side of a load.
func (all results) of(load, side string) results {
	return slices.DeleteFunc(slices.Clone(all), func(r result) bool { return r.Load != load || r.Side != side })
}

// first returns the first turn of a load, or nil.
func (all results) first(load string) *result {
	if i := slices.IndexFunc(all, func(r result) bool { return r.Load == load }); i >= 0 {
		return &all[i]
	}
	return nil
}

// readResults returns no results if the file does not exist.
func readResults(path string) (all results, _ error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for lines := json.NewDecoder(bytes.NewReader(data)); err == nil && lines.More(); {
		var r result
		if err := lines.Decode(&r); err != nil {
			return nil, fmt.Errorf("read the results in %s: %w", path, err)
		}
		all = append(all, r)
	}
	return all, err
}

func (all results) encode() []byte {
	var data bytes.Buffer
	for _, r := range all {
		_ = json.NewEncoder(&data).Encode(r) // all numbers are finite
	}
	return data.Bytes()
}

// appendTo adds the results to a file, unless path is empty.
func (all results) appendTo(path string) error {
	if path == "" {
		return nil
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.Write(all.encode())
	return errors.Join(err, file.Close())
}
