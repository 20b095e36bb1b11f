package logdir

import (
	"encoding/json"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// RaiseLevel stores a higher level in the meta file. That invalidates the boot mark, so it writes the mark again. A
// crash in between counts as a power failure, which is safe.
func (d *Dir) RaiseLevel(level int32, bootID string) error {
	if level <= d.meta.Level {
		return nil
	}
	d.meta.Level = level
	if err := d.meta.save(); err != nil || d.intactSince == UnknownEpoch {
		return err
	}
	since := d.intactSince
	d.intactSince = UnknownEpoch // until the new mark is on disk
	return d.markBoot(bootID, since)
}

// refuseUnsupported fails if a meta file has a level or a version that this build does not support. It ignores all other
// fields, because a newer build may have added some.
func refuseUnsupported(path string, version uint32, payload []byte) error {
	if version < metaFormat {
		return exit.Refused(fsm.DevelopmentBuildFix, "%s %w; nothing was touched", path, fsm.ErrDevelopmentBuild)
	}
	const fix = "start the newer version again"
	var file meta
	if json.Unmarshal(payload, &file) == nil {
		if err := fsm.CheckReadable(file.Level); err != nil {
			return exit.Refused(fix, "%s %v; nothing was touched", path, err)
		}
	}
	if version > metaFormat {
		return exit.Refused(fix, "%s has format %d, but this version supports only up to %d", path, version, metaFormat)
	}
	return nil
}
