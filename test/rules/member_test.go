package rules_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"
)

// Limits of a whole and its parts. A part with many callbacks would have the whole in all but name.
const (
	wholeFieldsMax = 30
	callbacksMax   = 6
)

// whole is a type that consists of parts, each of which declares what it uses.
type whole struct {
	dir, name  string
	methodsMax int
	// outer is a type that only the whole may hold, because it leads to everything.
	outer string
	// part is one of the parts. It shows that the check still finds them.
	part string
}

var (
	quorumMember   = whole{dir: "quorum", name: "member", methodsMax: 60, outer: "Node", part: "votersConfig"}
	replicaManager = whole{dir: "brokerd/replica", name: "Manager", methodsMax: 60, outer: "Config", part: "upkeep"}
)

// declarations holds the types and functions of a package, and the methods of its whole.
type declarations struct {
	whole
	types              map[string]ast.Expr
	functions, methods []*ast.FuncDecl
}

func declarationsOf(w whole, files ...*ast.File) declarations {
	d := declarations{whole: w, types: map[string]ast.Expr{}}
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				d.types[spec.Name.Name] = spec.Type
			}
			if f, ok := n.(*ast.FuncDecl); ok {
				d.functions = append(d.functions, f)
				if f.Recv != nil && slices.Contains(identifiers(f.Recv.List[0].Type), w.name) {
					d.methods = append(d.methods, f)
				}
			}
			return true
		})
	}
	return d
}

// identifiers returns the names that a node uses on their own. It omits both sides of x.y, and the names of fields.
func identifiers(node ast.Node) (names []string) {
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			names = append(names, n.Name)
		case *ast.Field:
			names = append(names, identifiers(n.Type)...)
			return false
		case *ast.SelectorExpr:
			if _, simple := n.X.(*ast.Ident); !simple {
				names = append(names, identifiers(n.X)...)
			}
			return false
		}
		return true
	})
	return names
}

// checkSize returns findings if the whole is too large, or hides its size by embedding.
func (d declarations) checkSize() (findings []string) {
	fields := d.types[d.name].(*ast.StructType).Fields
	if n := len(d.methods); n > d.methodsMax {
		findings = append(findings, fmt.Sprintf("%s has %d methods, the limit is %d", d.name, n, d.methodsMax))
	}
	if n := fields.NumFields(); n > wholeFieldsMax {
		findings = append(findings, fmt.Sprintf("%s has %d fields, the limit is %d", d.name, n, wholeFieldsMax))
	}
	if slices.ContainsFunc(fields.List, func(f *ast.Field) bool { return len(f.Names) == 0 }) {
		findings = append(findings, d.name+" embeds a type")
	}
	return findings
}

// parts returns the types that the fields of the whole lead to, except through the outer type.
func (d declarations) parts() []string {
	found := []string{d.name, d.outer}
	for next := identifiers(d.types[d.name]); len(next) > 0; next = next[1:] {
		if name := next[0]; d.types[name] != nil && !slices.Contains(found, name) {
			found, next = append(found, name), append(next, identifiers(d.types[name])...)
		}
	}
	return found[2:]
}

// checkParts returns a finding for each way in which a part could reach the whole.
func (d declarations) checkParts() (findings []string) {
	for name, definition := range d.types {
		if name != d.outer && slices.Contains(identifiers(definition), d.name) {
			findings = append(findings, name+" holds the "+d.name)
		}
	}
	for _, name := range d.parts() {
		if slices.Contains(identifiers(d.types[name]), d.outer) {
			findings = append(findings, name+" holds the "+d.outer)
		}
		if n := countCallbacks(d.types[name]); n > callbacksMax {
			findings = append(findings, fmt.Sprintf("%s has %d callbacks, the limit is %d", name, n, callbacksMax))
		}
	}
	for _, f := range d.methods { // a part could store the receiver in an interface
		if receiver := f.Recv.List[0].Names; len(receiver) > 0 && slices.Contains(identifiers(f.Body), receiver[0].Name) {
			findings = append(findings, f.Name.Name+" passes the "+d.name+" on")
		}
	}
	for _, f := range d.functions { // a method in all but name
		for _, param := range f.Type.Params.List {
			if star, ok := param.Type.(*ast.StarExpr); ok && slices.Contains(identifiers(star), d.name) {
				findings = append(findings, f.Name.Name+" takes the "+d.name)
			}
		}
	}
	slices.Sort(findings)
	return findings
}

// countCallbacks counts the function fields of a struct, or the methods of an interface.
func countCallbacks(definition ast.Expr) (count int) {
	ast.Inspect(definition, func(n ast.Node) bool {
		f, ok := n.(*ast.Field)
		if !ok {
			return true
		}
		if _, isFunc := f.Type.(*ast.FuncType); isFunc {
			count += len(f.Names)
		}
		return false
	})
	return count
}

func TestQuorumMemberIsSmallAndNoPartHoldsIt(t *testing.T) { checkWhole(t, quorumMember) }

func TestReplicaManagerIsSmallAndNoPartHoldsIt(t *testing.T) { checkWhole(t, replicaManager) }

func checkWhole(t *testing.T, w whole) {
	t.Helper()
	var files []*ast.File
	for _, s := range parseSources(t) {
		if s.isProduct() && path.Dir(s.path) == w.dir {
			files = append(files, s.file)
		}
	}
	d := declarationsOf(w, files...)
	if len(d.methods) == 0 || !slices.Contains(d.parts(), w.part) {
		t.Fatalf("found %d methods and the parts %q; update this test if types were renamed", len(d.methods), d.parts())
	}
	for _, finding := range append(d.checkSize(), d.checkParts()...) {
		t.Errorf("%s; give each subject a type that gets only what it uses", finding)
	}
}

func TestLargeMemberAndPartsThatHoldItAreFound(t *testing.T) {
	text := `package quorum
		type Node struct { member atomic.Pointer[member] }
		type member struct { hidden; node *Node; a *outer; b *wide; ` + strings.Repeat("_ int; ", wholeFieldsMax-3) + `}
		type direct struct { m *member }
		type outer struct { inner; member other.Node }
		type inner struct { n *Node }
		type wide struct { ` + strings.Repeat("_ func(); ", callbacksMax+1) + `}
		func (m *member) leak() { m.a.use(m) }
		func disguised(m *member) {}
		` + strings.Repeat("func (m *member) _() { m.a.use(m.b) }\n", quorumMember.methodsMax)
	file, err := parser.ParseFile(token.NewFileSet(), "member.go", text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	d := declarationsOf(quorumMember, file)
	want := []string{
		"member has 61 methods, the limit is 60", "member has 31 fields, the limit is 30", "member embeds a type",
		"direct holds the member", "disguised takes the member", "inner holds the Node", "leak passes the member on",
		"wide has 7 callbacks, the limit is 6",
	}
	if got := append(d.checkSize(), d.checkParts()...); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
