// Package rules_test checks rules of the whole tree: imports, wording, sizes and references in documents.
package rules_test

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/skiffmq/skiff"
	root   = "../.." // the top of the tree
)

// layers lists all packages, lowest first. A package may import only packages listed before it.
var layers = []string{
	"proto/metadata/v1",
	"proto/controller/v1",
	"proto/quorum/v1",
	"proto",
	"internal/invariants",
	"internal/connlimit",
	"internal/freeport",
	"internal/loglimit",
	"internal/sleep",
	"internal/disk",
	"internal/exit",
	"internal/principal",
	"internal/tlsfiles",
	"internal/pki",
	"internal/pki/pkitest",
	"internal/wire",
	"internal/pagetest",
	"internal/pattern",

	"fsm",
	"fsm/leveltest",
	"fsm/topicconfig",
	"fsm/authorizer",
	"fsm/access",

	"quorum/membership",
	"quorum/planner",
	"quorum/controller",
	"quorum/active",
	"quorum/feed",
	"quorum/history",
	"quorum/rpc",
	"quorum/rpc/rpctest",
	"quorum/client",
	"quorum/client/quorumapi",
	"quorum/kafkaport",
	"quorum/transport",
	"quorum/recovery",
	"quorum/bootstrap",
	"quorum/archive",
	"quorum/raftstore",
	"quorum/identity",
	"quorum",
	"quorum/quorumtest",

	"brokerd/refusal",
	"brokerd/sasl",
	"brokerd/recordbatch",
	"brokerd/vfs",
	"brokerd/partlog",
	"brokerd/partlog/partlogtest",
	"brokerd/lifecycle",
	"brokerd/metadata",
	"brokerd/stray",
	"brokerd/replica",
	"brokerd/logdir",
	"brokerd/shard/machine",
	"brokerd/shard",
	"brokerd/group/state/assignor",
	"brokerd/group/state/consumer",
	"brokerd/group/state",
	"brokerd/group",
	"brokerd/series",
	"brokerd/lag",
	"brokerd/mirror/committed",
	"brokerd/mirror/source",
	"brokerd/mirror",
	"brokerd/txn/state",
	"brokerd/txn",
	"brokerd/kafka",
	"brokerd",
	"brokerd/brokerdtest",

	"cmd/app",
	"cmd/app/text/human",
	"cmd/app/node/config",
	"cmd/app/node/config/configtest",
	"cmd/app/image/env",
	"cmd/app/text/advice",
	"cmd/app/viabroker",
	"cmd/app/inspect/sample",
	"cmd/app/inspect/finding",
	"cmd/app/inspect/explain",
	"cmd/app/inspect/groups/lag",
	"cmd/app/inspect/past",
	"cmd/app/inspect",
	"cmd/app/inspect/groups",
	"cmd/app/inspect/txn",
	"cmd/app/inspect/doctor",
	"cmd/app/inspect/live",
	"cmd/app/inspect/bundle",
	"cmd/app/inspect/schema",
	"cmd/app/inspect/records",
	"cmd/app/pipe",
	"cmd/app/console/login",
	"cmd/app/node/daemon",
	"cmd/app/node/daemon/command",
	"cmd/app/node/daemon/quorumcmd",
	"cmd/app/node/daemon/brokercmd",
	"cmd/quorumd",
	"cmd/brokerd",
	"cmd/app/node/localcluster/netns",
	"cmd/app/text/output",
	"cmd/app/manifest",
	"cmd/app/manifest/plan",
	"cmd/app/manifest/remote",
	"cmd/app/migrate",
	"cmd/app/console",
	"cmd/app/profile",
	"cmd/app/cli/tooltest",
	"cmd/app/node/localcluster",
	"cmd/app/image/supervisor",
	"cmd/app/image/kubernetes",
	"cmd/app/cli/session",
	"cmd/app/cli/profiles",
	"cmd/app/cli/security",
	"cmd/app/cli/data",
	"cmd/app/cli/manifests",
	"cmd/app/cli/mirrors",
	"cmd/app/cli/voters",
	"cmd/app/cli/restore",
	"cmd/app/cli/brokers",
	"cmd/app/cli/diagnose",
	"cmd/app/cli/run",
	"cmd/app/cli",
	"cmd/app/image/scripts",
	"cmd/skiff",

	"skifftest",

	"test/bench/measure",
	"test/bench/bare",
	"test/bench/load",
	"test/bench",
	"test/sim/balancing",
	"test/sim",
	"test/harness/nextlevel",
	"test/harness/records",
	"test/harness/skipped",
	"test/harness",
	"test/bench/fleet",
	"test/bench/growth",
	"test/faults/transactions",
	"test/faults/crash",
	"test/compat/conformance",
	"test/compat/kafka",
	"test/faults/mutants",
	"test/faults/torture",
	"test/e2e",
	"test/e2e/restore",
	"test/e2e/moves",
	"test/e2e/operations",
	"test/e2e/security",
	"test/deploy/monitoring",
	"test/compat/programs",
	"test/compat/mirror",
	"test/e2e/console",
	"test/deploy/helm",
	"test/deploy/kubernetes",
	"test/rules",
}

// goPackage is the output of `go list` for a package.
type goPackage struct {
	ImportPath   string
	Name         string
	Doc          string
	Imports      []string
	Deps         []string
	TestImports  []string
	XTestImports []string
}

// layer is the package's path in the module.
func (p goPackage) layer() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
}

// ours returns the packages of the module that p imports.
func (p goPackage) ours() []string {
	var list []string
	for _, i := range p.Imports {
		if rest, ok := strings.CutPrefix(i, module+"/"); ok {
			list = append(list, rest)
		}
	}
	return list
}

func listPackages(t *testing.T) []goPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Name,Doc,Imports,Deps,TestImports,XTestImports", "./...")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var packages []goPackage
	decoder := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p goPackage
		err := decoder.Decode(&p)
		if errors.Is(err, io.EOF) {
			return packages
		}
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
}

func TestEveryPackageImportsOnlyWhatStandsBelowIt(t *testing.T) {
	for _, p := range listPackages(t) {
		own := slices.Index(layers, p.layer())
		if own < 0 {
			t.Errorf("%s has no layer: put it into layers where it belongs", p.layer())
			continue
		}
		for _, imported := range p.ours() {
			if at := slices.Index(layers, imported); at >= own {
				t.Errorf("%s imports %s, which is listed after it in layers", p.layer(), imported)
			}
		}
	}
}

func TestLayersNameNoPackageTwice(t *testing.T) {
	seen := make(map[string]bool)
	for _, f := range layers {
		if seen[f] {
			t.Errorf("%s is listed twice in layers", f)
		}
		seen[f] = true
	}
}

// forbiddenImport returns why pkg may not import a package, or "" if it may.
// Paths of this module are given without its prefix.
func forbiddenImport(pkg, imported string, inTest bool) string {
	raftMayBeIn := []string{"quorum", "quorum/raftstore", "quorum/transport", "quorum/quorumtest"}
	switch {
	case strings.HasPrefix(imported, "github.com/hashicorp/raft") && !slices.Contains(raftMayBeIn, pkg):
		return "only the quorum may use Raft"
	case under(pkg, "internal") && slices.Contains(layers, imported) && !under(imported, "internal"):
		return "internal imports no other folder of Skiff"
	case under(pkg, "quorum") && under(imported, "brokerd"):
		return "the quorum never calls a broker"
	case under(imported, "cmd") && !under(pkg, "cmd") && pkg != "skifftest" && !under(pkg, "test"):
		return "only commands, skifftest and test suites may import cmd"
	case under(pkg, "cmd/app/inspect") &&
		(under(imported, "github.com/spf13") || under(imported, "cmd/app/cli") || under(imported, "cmd/app/text/output")):
		return "inspect parses no flags and prints nothing"
	case inTest:
		return ""
	case under(pkg, "brokerd") && pkg != "brokerd/brokerdtest" &&
		under(imported, "quorum") && !under(imported, "quorum/client"):
		return "brokers may use only quorum/client"
	case pkg == "fsm" && imported == "internal/disk":
		return "the fold does no I/O"
	case under(imported, "test") && !under(pkg, "test"):
		return "product code may not import a test suite"
	}
	return ""
}

// TestTheThreeCuts checks that brokers and the quorum share only the client, that Raft stays in the quorum, and that
// the fold does no I/O.
func TestTheThreeCuts(t *testing.T) {
	for _, p := range listPackages(t) {
		for i, imported := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			reason := forbiddenImport(p.layer(), strings.TrimPrefix(imported, module+"/"), i >= len(p.Imports))
			if reason != "" {
				t.Errorf("%s imports %s: %s", p.layer(), imported, reason)
			}
		}
	}
}

func TestForbiddenImportsAreFound(t *testing.T) {
	for pkg, imported := range map[string]string{
		"brokerd/kafka": "github.com/hashicorp/raft",
		"quorum/feed":   "brokerd/partlog",
		"internal/wire": "proto/metadata/v1",
		"quorum":        "cmd/app/node/config",
		"brokerd":       "quorum/controller",
		"fsm":           "internal/disk",
		"cmd/skiff":     "test/harness/records",

		"cmd/app/inspect":         "github.com/spf13/cobra",
		"cmd/app/inspect/explain": "cmd/app/text/output",
	} {
		if forbiddenImport(pkg, imported, false) == "" {
			t.Errorf("%s may import %s", pkg, imported)
		}
	}
}

// notForUsersTests are the parts of the tools that skifftest does not need. Every user's test would compile them.
var notForUsersTests = []string{
	"cmd/app/cli", "cmd/app/console", "cmd/app/image", "cmd/app/inspect", "cmd/app/pipe", "cmd/app/profile",
	"github.com/spf13/cobra", "github.com/twmb/franz-go/pkg/kgo",
}

// toolsAmongDeps returns what a package imports of notForUsersTests, directly or through other packages.
func toolsAmongDeps(p goPackage) []string {
	return slices.DeleteFunc(slices.Clone(notForUsersTests), func(dir string) bool {
		return !slices.ContainsFunc(p.Deps, func(dep string) bool {
			return under(strings.TrimPrefix(dep, module+"/"), dir)
		})
	})
}

func TestSkifftestImportsNoTools(t *testing.T) {
	found := map[string][]string{}
	for _, p := range listPackages(t) {
		found[p.layer()] = toolsAmongDeps(p)
	}
	if tools, listed := found["skifftest"]; !listed || len(tools) > 0 {
		t.Errorf("skifftest is missing, or imports %v; `go list -deps ./skifftest` shows all its imports", tools)
	}
	// The rule must fail for skiff, which imports most of them only indirectly.
	if tools := found["cmd/skiff"]; !slices.Equal(tools, notForUsersTests) {
		t.Errorf("in cmd/skiff the rule finds only %v of %v", tools, notForUsersTests)
	}
}

// under reports whether a package is dir or below it.
func under(pkg, dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") }

func TestEveryPackageIsDescribed(t *testing.T) {
	for _, p := range listPackages(t) {
		if !under(p.layer(), "proto") && p.layer() != "test/rules" && p.Doc == "" {
			t.Errorf("%s has no package comment", p.layer())
		}
	}
}

func TestPackageNamesAreSpecific(t *testing.T) {
	vague := []string{"util", "utils", "common", "helper", "helpers", "types", "models", "misc", "shared", "pkg"}
	for _, p := range listPackages(t) {
		for part := range strings.SplitSeq(p.layer(), "/") {
			if slices.Contains(vague, part) {
				t.Errorf("%s: a package named %s says nothing of what is in it", p.layer(), part)
			}
		}
		if p.Name != "main" && !under(p.layer(), "proto") && p.Name != path.Base(p.layer()) && p.layer() != "" {
			t.Errorf("%s is called %s: directory and package have one name", p.layer(), p.Name)
		}
	}
}
