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

// Limits of quorum.member and its parts. A part with many callbacks would have the member in all but name.
const (
	memberMethodsMax = 60
	memberFieldsMax  = 30
	callbacksMax     = 6
)

// declarations holds the types of a package, and the methods of its type member.
type declarations struct {
	types   map[string]ast.Expr
	methods []*ast.FuncDecl
}

func declarationsOf(files ...*ast.File) declarations {
	d := declarations{types: map[string]ast.Expr{}}
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				d.types[spec.Name.Name] = spec.Type
			}
			if f, ok := n.(*ast.FuncDecl); ok && f.Recv != nil && slices.Contains(identifiers(f.Recv.List[0].Type), "member") {
				d.methods = append(d.methods, f)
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

// checkSize returns findings if member is too large, or hides its size by embedding.
func (d declarations) checkSize() (findings []string) {
	fields := d.types["member"].(*ast.StructType).Fields
	if n := len(d.methods); n > memberMethodsMax {
		findings = append(findings, fmt.Sprintf("member has %d methods, the limit is %d", n, memberMethodsMax))
	}
	if n := fields.NumFields(); n > memberFieldsMax {
		findings = append(findings, fmt.Sprintf("member has %d fields, the limit is %d", n, memberFieldsMax))
	}
	if slices.ContainsFunc(fields.List, func(f *ast.Field) bool { return len(f.Names) == 0 }) {
		findings = append(findings, "member embeds a type")
	}
	return findings
}

// parts returns the types that the fields of member lead to, except through its Node.
func (d declarations) parts() []string {
	found := []string{"member", "Node"}
	for next := identifiers(d.types["member"]); len(next) > 0; next = next[1:] {
		if name := next[0]; d.types[name] != nil && !slices.Contains(found, name) {
			found, next = append(found, name), append(next, identifiers(d.types[name])...)
		}
	}
	return found[2:]
}

// checkParts returns a finding for each way in which a part could reach the whole member.
func (d declarations) checkParts() (findings []string) {
	for name, definition := range d.types {
		if name != "Node" && slices.Contains(identifiers(definition), "member") {
			findings = append(findings, name+" holds the member")
		}
	}
	for _, name := range d.parts() {
		if slices.Contains(identifiers(d.types[name]), "Node") {
			findings = append(findings, name+" holds the Node, which holds the member")
		}
		if n := countCallbacks(d.types[name]); n > callbacksMax {
			findings = append(findings, fmt.Sprintf("%s has %d callbacks, the limit is %d", name, n, callbacksMax))
		}
	}
	for _, f := range d.methods { // a part could store the receiver in an interface
		if receiver := f.Recv.List[0].Names; len(receiver) > 0 && slices.Contains(identifiers(f.Body), receiver[0].Name) {
			findings = append(findings, f.Name.Name+" passes the member on")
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

func TestQuorumMemberIsSmallAndNoPartHoldsIt(t *testing.T) {
	var files []*ast.File
	for _, s := range parseSources(t) {
		if s.isProduct() && path.Dir(s.path) == "quorum" {
			files = append(files, s.file)
		}
	}
	d := declarationsOf(files...)
	if len(d.methods) == 0 || !slices.Contains(d.parts(), "votersConfig") {
		t.Fatalf("found %d methods and the parts %q; update this test if types were renamed", len(d.methods), d.parts())
	}
	for _, finding := range append(d.checkSize(), d.checkParts()...) {
		t.Errorf("%s; give each subject a type that gets only what it uses", finding)
	}
}

func TestLargeMemberAndPartsThatHoldItAreFound(t *testing.T) {
	text := `package quorum
		type Node struct { member atomic.Pointer[member] }
		type member struct { hidden; node *Node; a *outer; b *wide; ` + strings.Repeat("_ int; ", memberFieldsMax-3) + `}
		type direct struct { m *member }
		type outer struct { inner; member other.Node }
		type inner struct { n *Node }
		type wide struct { ` + strings.Repeat("_ func(); ", callbacksMax+1) + `}
		func (m *member) leak() { m.a.use(m) }
		` + strings.Repeat("func (m *member) _() { m.a.use(m.b) }\n", memberMethodsMax)
	file, err := parser.ParseFile(token.NewFileSet(), "member.go", text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	d := declarationsOf(file)
	want := []string{
		"member has 61 methods, the limit is 60", "member has 31 fields, the limit is 30", "member embeds a type",
		"direct holds the member", "inner holds the Node, which holds the member", "leak passes the member on", "wide has 7 callbacks, the limit is 6",
	}
	if got := append(d.checkSize(), d.checkParts()...); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
