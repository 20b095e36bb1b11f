package partlog

// A log that never had a record is blank: its directory exists and is empty. Opening and closing such a log
// writes nothing, so a topic with thousands of partitions is cheap until it is used.
//
// The first append creates partition.meta and then the segment. It syncs neither. The first flush syncs the directory
// and its parent, as for any new segment.

// openBlank opens a log whose directory is empty.
func (l *Log) openBlank() {
	l.blank = true
	l.untouched.Store(true)
	l.producers = newProducers(l.opts.MaxProducers)
	l.publishUndecided()
	l.view.Store(&view{segments: []*segment{newSegment(l, 0, true)}})
}

// createFiles creates partition.meta and the file of the active segment, if they do not exist yet. partition.meta comes
// first: a log with records must have it, because a full disk can only overwrite it in place. l.writer must be held.
func (l *Log) createFiles() error {
	if l.blank {
		if err := writeMeta(l.opts.FS, l.dir, l.currentMeta(false), false); err != nil {
			return err
		}
		l.blank = false
		l.untouched.Store(false)
	}
	return l.view.Load().active().create()
}
