package main

import (
	"fmt"
	"regexp"
	"strings"
)

// invocation is one run of a test method with one set of parameters. shim/Invocations.java describes the fields.
type invocation struct {
	Class      string `json:"className"`
	Method     string `json:"method"`
	ID         string `json:"id"`
	Mode       string `json:"mode"`
	Number     int    `json:"number"`
	Parameters string `json:"parameters"`
}

// test is an invocation with a unique name that has no spaces: Class#method, Class#method[2] or
// Class#method[groupProtocol=consumer].
type test struct {
	name string
	invocation
}

var (
	// methodInName matches the start of a display name such as "testSend(String).groupProtocol=classic".
	methodInName = regexp.MustCompile(`^\w+(\(.*?\))?[. ]`)
	// plainParameters excludes the text of objects, which can differ from run to run.
	plainParameters = regexp.MustCompile(`^\w+=[\w.-]+(,\w+=[\w.-]+)*$`)
)

// nameTests names the invocations. Skiff has no combined mode, so a method that comes in both modes runs only in the
// isolated one.
func nameTests(invocations []invocation) []test {
	isolated := map[string]bool{}
	packages := map[string]map[string]bool{}
	for _, i := range invocations {
		isolated[i.ID] = isolated[i.ID] || i.Mode == "Isolated"
		if packages[i.simpleClass()] == nil {
			packages[i.simpleClass()] = map[string]bool{}
		}
		packages[i.simpleClass()][i.Class] = true
	}
	var tests []test
	uses := map[string]int{}
	for _, i := range invocations {
		if i.Mode == "Combined" && isolated[i.ID] {
			continue
		}
		class := i.simpleClass()
		if len(packages[class]) > 1 {
			class = i.Class
		}
		name := class + "#" + strings.ReplaceAll(i.Method, " ", "_") + i.label()
		if uses[name]++; uses[name] > 1 {
			name = fmt.Sprintf("%s[%d]", name, uses[name])
		}
		tests = append(tests, test{name, i})
	}
	return tests
}

func (i invocation) simpleClass() string { return i.Class[strings.LastIndex(i.Class, ".")+1:] }

// label returns the parameters in brackets, or "" if they are not plain.
func (i invocation) label() string {
	parameters := strings.NewReplacer(" ", "", `"`, "").Replace(methodInName.ReplaceAllString(i.Parameters, ""))
	if !plainParameters.MatchString(parameters) {
		return ""
	}
	return "[" + parameters + "]"
}
