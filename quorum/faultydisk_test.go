package quorum

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/raftstore"
)

// Disk injects delays, hangs and errors into a node's Raft store.
type Disk struct {
	delay atomic.Int64
	err   atomic.Pointer[error]
	hang  atomic.Pointer[chan struct{}]
	full  atomic.Bool
}

// Under installs the disk in a node's configuration.
func (d *Disk) Under(cfg *Config) {
	cfg.disk = func(e raftstore.Engine) raftstore.Engine { return &diskEngine{Engine: e, disk: d} }
}

// Slow delays each write.
func (d *Disk) Slow(delay time.Duration) { d.delay.Store(int64(delay)) }

// Fail makes each write fail with err. nil clears the fault.
func (d *Disk) Fail(err error) {
	if err == nil {
		d.err.Store(nil)
		return
	}
	d.err.Store(&err)
}

// Full makes each append fail, while small values still fit into free pages of the file, as on a real full disk.
func (d *Disk) Full(full bool) { d.full.Store(full) }

func (d *Disk) append(do func() error) error {
	if d.full.Load() {
		return syscall.ENOSPC
	}
	return d.write(do)
}

// Hang blocks writes until release is called.
func (d *Disk) Hang() (release func()) {
	hang := make(chan struct{})
	d.hang.Store(&hang)
	return func() {
		if d.hang.CompareAndSwap(&hang, nil) {
			close(hang)
		}
	}
}

func (d *Disk) write(do func() error) error {
	if hang := d.hang.Load(); hang != nil {
		<-*hang
	}
	time.Sleep(time.Duration(d.delay.Load()))
	if err := d.err.Load(); err != nil {
		return *err
	}
	return do()
}

// diskEngine is a store on a Disk.
type diskEngine struct {
	raftstore.Engine
	disk *Disk
}

func (e *diskEngine) StoreLog(l *raft.Log) error {
	return e.disk.append(func() error { return e.Engine.StoreLog(l) })
}

func (e *diskEngine) StoreLogs(l []*raft.Log) error {
	return e.disk.append(func() error { return e.Engine.StoreLogs(l) })
}

func (e *diskEngine) DeleteRange(first, last uint64) error {
	return e.disk.write(func() error { return e.Engine.DeleteRange(first, last) })
}

func (e *diskEngine) Set(k, v []byte) error {
	return e.disk.write(func() error { return e.Engine.Set(k, v) })
}

func (e *diskEngine) SetUint64(k []byte, v uint64) error {
	return e.disk.write(func() error { return e.Engine.SetUint64(k, v) })
}

// BeforeConfiguration makes Raft's main goroutine call f before it stores a configuration entry.
func BeforeConfiguration(cfg *Config, f func(*raft.Log)) {
	cfg.disk = func(e raftstore.Engine) raftstore.Engine { return configurationHook{Engine: e, before: f} }
}

type configurationHook struct {
	raftstore.Engine
	before func(*raft.Log)
}

func (h configurationHook) StoreLogs(entries []*raft.Log) error {
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			h.before(e)
		}
	}
	return h.Engine.StoreLogs(entries)
}
