package identity

import (
	"encoding/json"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// Level returns the least level of skiff.version that a build must support to open the directory.
func (d *Directory) Level() int32 {
	level := max(fsm.FirstLevel, d.meta.Level)
	if p := d.committed(); p != nil {
		level = max(level, p.Level)
	}
	return level
}

// RaiseLevel stores the cluster's level in the meta file, so that older builds refuse the directory. It never lowers
// the stored level.
func (d *Directory) RaiseLevel(level int32) error {
	if level <= d.Level() {
		return nil
	}
	next := d.meta
	next.Level = level
	if err := next.save(d.cfg.DataDir); err != nil {
		return err
	}
	d.meta = next
	return nil
}

// refuseNewerLevel fails if a meta or plan file names a level that this build does not support. It ignores all other
// fields, because a newer build may have added some.
func refuseNewerLevel(path string, payload []byte) error {
	var file struct {
		Level int32 `json:"level"`
		Plan  struct {
			Level int32 `json:"level"`
		} `json:"plan"`
	}
	if json.Unmarshal(payload, &file) != nil {
		return nil //nolint:nilerr // the caller decodes the file again and reports the error
	}
	if err := fsm.CheckReadable(max(file.Level, file.Plan.Level)); err != nil {
		return exit.Refused("run the newer Skiff version that wrote this directory", "%s %w; nothing was touched", path, err)
	}
	return nil
}
