package rules_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// newSeeds are the only places that may draw a new seed: those of `make long`, `make sim` and `make bench`.
var newSeeds = []string{"test/harness/seed.go", "test/sim/main.go", "test/bench"}

// unseededCalls returns the calls of math/rand's own generator, which is different in every run.
func unseededCalls(file *ast.File) (calls []string) {
	isMathRand := func(i *ast.ImportSpec) bool { return strings.HasPrefix(i.Path.Value, `"math/rand`) }
	if !slices.ContainsFunc(file.Imports, isMathRand) {
		return nil
	}
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		if f, ok := call.Fun.(*ast.SelectorExpr); ok && !strings.HasPrefix(f.Sel.Name, "New") {
			if pkg, ok := f.X.(*ast.Ident); ok && pkg.Name == "rand" {
				calls = append(calls, "rand."+f.Sel.Name)
			}
		}
	}
	return calls
}

func TestTestsUseFixedSeeds(t *testing.T) {
	const planted = `package p; import "math/rand/v2"; var a, b = rand.New(rand.NewPCG(1, 1)).Int(), rand.IntN(2)`
	file, err := parser.ParseFile(token.NewFileSet(), "planted.go", planted, 0)
	if got := unseededCalls(file); err != nil || !slices.Equal(got, []string{"rand.IntN"}) {
		t.Fatalf("got %q and %v, want the call without a seed", got, err)
	}
	for _, s := range parseSources(t) {
		if s.isProduct() || slices.ContainsFunc(newSeeds, func(place string) bool { return under(s.path, place) }) {
			continue
		}
		for _, call := range unseededCalls(s.file) {
			t.Errorf("%s calls %s: use a generator with a fixed seed, or harness.SeedOrNew", s.path, call)
		}
	}
}
