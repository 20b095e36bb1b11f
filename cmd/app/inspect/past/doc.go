// Package past holds the recent history of a cluster's public metadata in memory. It does no I/O: live.View feeds a
// [Builder], and each request reads one immutable [Moment].
//
// The history is a list of blocks. A block has an image at each end, and a step for each batch between them:
//
//	image  step step ... step  image  step step ...  image   (gap)   image  step  image
//
// The image at a moment is the first image of its block with the earlier steps folded in. So no moment costs more
// than [Limits.BlockRecords] records, and neighbouring images share what did not change. A step also stores what its
// batch changed, so that lists of changes need no image.
package past
