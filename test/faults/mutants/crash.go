package main

// crashing tests the order of the disk operations of a join, a rejoin and a recovery.
var crashing = Suite{
	Name: "crash", Package: "./test/faults/crash",
	Edits: []Edit{
		before("quorum/identity/directory.go", "if err := d.plan.Plan.createStore(", "clear join", `for _, name := range []string{MetaFile, planFile} {
			os.RemoveAll(filepath.Join(d.cfg.DataDir, name))
		}`),
		before("quorum/identity/rejoin.go", "if !p.Started {", "clear rejoin", "os.RemoveAll(filepath.Join(p.dir, raftstore.DirName))"),
		before("quorum/identity/recovery.go", "target := filepath.Join(", "clear recovery", "os.RemoveAll(filepath.Join(d.cfg.DataDir, raftstore.DirName))"),
		before("internal/disk/disk.go", "return SyncDir(parent)", "parent", "return nil"),
		before("quorum/identity/rejoin.go", "if err := errors.Join(disk.SyncDir(aside),", "aside", "aside = dir"),
		before("quorum/identity/recovery.go", "return errors.Join(disk.SyncDir(target),", "old store", "return disk.SyncDir(d.cfg.DataDir)"),
		withoutCall("quorum/raftstore/snapshots.go", `disk.SyncDir(filepath.Join(s.dir, inner.ID()+".tmp"))`, "snapshot"),
		withoutCall("quorum/restore_upload.go", "f.Sync()", "upload"),
	},
	Mutants: []Mutant{
		{Name: "a join that deletes first", Switches: []string{"clear join"}, Test: joinTest, Env: cutAt("sync-16"), Fails: "meta is missing"},
		{Name: "a rejoin that deletes first", Switches: []string{"clear rejoin"}, Test: rejoinTest, Env: cutAt("rename-2"), Fails: "raft.db: no such file"},
		{Name: "a recovery that deletes first", Switches: []string{"clear recovery"}, Test: recoveryTest, Env: cutAt("rename-8"), Fails: "has the old metadata"},
		{Name: "no sync of a new data directory", Switches: []string{"parent"}, Test: joinTest, Env: cutAt("power-16"), Fails: "lost its directory id"},
		{Name: "no sync of the files set aside", Switches: []string{"aside"}, Test: rejoinTest, Env: cutAt("power-9999"), Fails: "no such file"},
		{Name: "no sync of the moved store", Switches: []string{"old store"}, Test: recoveryTest, Env: cutAt("power-9999"), Fails: "has the old metadata"},
		{Name: "no sync of a snapshot's directory", Switches: []string{"snapshot"}, Test: rejoinTest, Env: cutAt("power-9999"), Fails: "no snapshot found"},
		{Name: "no sync of an upload before its rename", Switches: []string{"upload"}, Test: recoveryTest, Env: cutAt("contents-22"), Fails: "cannot be completed"},
	},
}

const (
	joinTest     = "TestJoinContinuesWhereverTheNewNodeIsKilled"
	rejoinTest   = "TestRejoinKeepsTheOldFilesWhereverItIsKilled"
	recoveryTest = "TestRecoveryEndsWhereverTheSurvivorIsKilled"
)

// cutAt selects one of the cuts that find a mutant, because all cuts take minutes. If the numbers shift, "all" shows a
// new one.
func cutAt(cut string) []string { return []string{"SKIFF_TEST_POWERCUT=" + cut} }
