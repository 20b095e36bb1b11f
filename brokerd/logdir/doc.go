// Package logdir keeps the identity of a broker's log directories, and the evidence of how their last process ended.
// docs/internals/formats/broker-meta.md describes the files.
//
// A broker calls [Open] and [Set.CheckLastStop] before it opens a log. An [Adoption] changes the identity of a stopped
// broker. The package does not watch the disks: package replica reports the failures after the start.
//
// The caller must serialize [Set.Pin], [Set.MarkBoots], [Dir.RaiseLevel] and [UnmarkBoot], because a boot mark is valid
// only for one version of the meta file.
package logdir
