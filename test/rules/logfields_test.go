package rules_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// logField matches valid names of log fields. Uniform names let one search cover the logs of all processes.
var logField = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)

// wrongLogFields returns the names of fields in a file's log lines that do not match logField.
func wrongLogFields(file *ast.File) []string {
	var wrong []string
	ast.Inspect(file, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if !ok || !slices.Contains([]string{"Trace", "Debug", "Info", "Warn", "Error"}, method.Sel.Name) ||
			!isLogger(method.X) {
			return true
		}
		for i := 1; i < len(call.Args); i += 2 {
			if field, ok := call.Args[i].(*ast.BasicLit); ok && field.Kind == token.STRING {
				if name, err := strconv.Unquote(field.Value); err != nil || !logField.MatchString(name) {
					wrong = append(wrong, field.Value)
				}
			}
		}
		return true
	})
	return wrong
}

// isLogger reports whether an expression looks like a logger, based on its last identifier.
func isLogger(x ast.Expr) bool {
	name := ""
	switch x := x.(type) {
	case *ast.Ident:
		name = x.Name
	case *ast.SelectorExpr:
		name = x.Sel.Name
	}
	return strings.HasSuffix(strings.ToLower(name), "logger")
}

func TestLogFieldsHaveUnderscores(t *testing.T) {
	planted, err := parser.ParseFile(token.NewFileSet(), "planted.go",
		`package p; func f() { s.logger.Info("x", "good_one", 1, "bad-one", 2) }`, 0)
	if err != nil || !slices.Equal(wrongLogFields(planted), []string{`"bad-one"`}) {
		t.Fatalf("a wrong field is not found: %v, %v", wrongLogFields(planted), err)
	}
	for _, s := range parseSources(t) {
		if strings.HasSuffix(s.path, "_test.go") {
			continue
		}
		for _, field := range wrongLogFields(s.file) {
			t.Errorf("%s: the log field %s must match %s", s.path, field, logField)
		}
	}
}
