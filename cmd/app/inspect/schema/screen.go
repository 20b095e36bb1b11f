package schema

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
)

// This file checks a schema before a library compiles it. The libraries cannot be interrupted, and take gigabytes or
// hours for some small schemas.

const (
	// scopeBytesMax limits a namespace, because the full name of each type and field has a copy of it.
	scopeBytesMax = 512
	// avroDepthMax limits the nesting of a schema's JSON. A record takes three levels.
	avroDepthMax = 3 * depthMax
)

var errLongScope = fmt.Errorf("a name with its namespace has more than %d bytes", scopeBytesMax)

// screenAvro returns the schema without its defaults. Decoding needs none, and checking them takes exponential time.
func screenAvro(text string) (string, error) {
	var root any
	if err := json.Unmarshal([]byte(text), &root); err != nil {
		return "", err
	}
	if err := screenAvroNode(root, 0); err != nil {
		return "", err
	}
	screened, err := json.Marshal(root)
	return string(screened), err
}

func screenAvroNode(node any, depth int) error {
	if depth > avroDepthMax {
		return fmt.Errorf("it has more than %d levels", avroDepthMax)
	}
	children, _ := node.([]any)
	attributes, _ := node.(map[string]any)
	for key, value := range attributes {
		switch text, _ := value.(string); {
		case strings.EqualFold(key, "default"):
			delete(attributes, key)
		case len(text) > scopeBytesMax && (strings.EqualFold(key, "name") || strings.EqualFold(key, "namespace")):
			return errLongScope
		default:
			children = append(children, value)
		}
	}
	for _, child := range children {
		if err := screenAvroNode(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// screenProtobuf checks the package and the nested declarations against scopeBytesMax.
func screenProtobuf(s source) error {
	file, err := parser.Parse(s.name, strings.NewReader(s.Text), reporter.NewHandler(nil))
	if err != nil {
		return err
	}
	scope := 0
	enter := func(n ast.Node) error {
		if scope += scopeBytes(n); scope > scopeBytesMax {
			return errLongScope
		}
		return nil
	}
	leave := func(n ast.Node) error { scope -= scopeBytes(n); return nil }
	return ast.Walk(file, ast.NoOpVisitor{}, ast.WithBefore(enter), ast.WithAfter(leave))
}

// scopeBytes returns what a declaration adds to the full names inside it.
func scopeBytes(n ast.Node) int {
	switch n := n.(type) {
	case *ast.PackageNode:
		return len(n.Name.AsIdentifier())
	case *ast.MessageNode:
		return len(n.Name.Val)
	case *ast.GroupNode:
		return len(n.Name.Val)
	case *ast.EnumNode:
		return len(n.Name.Val)
	case *ast.ServiceNode:
		return len(n.Name.Val)
	}
	return 0
}
