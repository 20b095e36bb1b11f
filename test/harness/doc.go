// Package harness runs a cluster of real processes for Go tests.
//
// Call [Main] from TestMain. It builds the binary once, unless SKIFF_BIN names one. Each cluster is a `skiff up` on
// free ports. Its processes are stopped when the test ends, and on Linux also if the test process dies. The same
// holds for its network namespaces and its [Disk]s.
//
// [StartKafka] starts Apache Kafka, and [StartProcess] any other process that runs in the background. [ReadBlocks] and
// [Shell] run the commands of a document.
//
// A failed test keeps its directory and prints the path. SKIFF_KEEP=1 keeps the directories of all tests.
package harness
