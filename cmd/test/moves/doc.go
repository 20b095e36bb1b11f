// Package moves moves leaderships and replicas on a cluster of real processes under load, and judges what the cluster's own
// history tells of it.
//
// The judge is pure: it reads what `skiff history -o json` prints, finds every time in which a partition had no leader, every
// change that the history does not tell or gives no cause for, and every spread of leaders that is not even. Its tests hand it
// doctored histories. What is sent and read is judged by package verify. `make moves` is the full size, the usual tests a sample.
package moves
