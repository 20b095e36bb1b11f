package brokerd

import (
	"encoding/json"
	"errors"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// storeLevel writes the cluster's level of skiff.version into the meta file of every online directory. An older build
// then refuses the directories before it opens a log. It runs on the metadata follower's goroutine.
//
// A failure is only logged, and the next start tries again. The controller refuses to register an older build anyway.
func (b *Broker) storeLevel(level int32) {
	if level <= max(fsm.FirstLevel, b.storedLevel) {
		return
	}
	b.storedLevel = level
	b.warnOnError("failed to store the feature level", b.changeIdentity(func() (err error) {
		online := map[string]bool{}
		for _, d := range b.replicas.Directories() {
			online[d.Path] = d.Err == nil
		}
		for _, d := range b.directories.online() {
			if online[d.path] {
				err = errors.Join(err, d.raiseLevel(level, b.cfg.BootID))
			}
		}
		return err
	}))
}

// changeIdentity runs do while no other goroutine writes a meta file or a boot mark.
func (b *Broker) changeIdentity(do func() error) error {
	b.identityWriter <- struct{}{}
	defer func() { <-b.identityWriter }()
	return do()
}

// raiseLevel stores a higher level in the meta file. That invalidates the boot mark, so it writes the mark again. A
// crash in between counts as a power failure, which is safe.
func (d *directory) raiseLevel(level int32, bootID string) error {
	if level <= d.meta.Level {
		return nil
	}
	d.meta.Level = level
	if err := d.meta.save(); err != nil || d.intactSince == unknownEpoch {
		return err
	}
	since := d.intactSince
	d.intactSince = unknownEpoch // until the new mark is on disk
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
