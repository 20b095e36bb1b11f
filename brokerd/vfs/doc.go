// Package vfs is the file system below partition logs.
//
// [FS] and [File] are the seam at which tests cut the power. [OSFS] implements them with system calls. A [Handle] opens
// its file on demand, and a [FileBudget] closes idle files. Everything is safe for concurrent use.
//
// Callers find the optional abilities by type assertion: [BulkSyncer], [SendableFile], [WriteStarter] and
// [SpaceChecker]. OSFS has them only on Linux.
package vfs
