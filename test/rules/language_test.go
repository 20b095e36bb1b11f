package rules_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// avoidedWord is one line of testdata/avoided_words.txt.
type avoidedWord struct {
	pattern *regexp.Regexp
	instead string
}

func readAvoidedWords(t *testing.T) []avoidedWord {
	t.Helper()
	data, err := os.ReadFile("testdata/avoided_words.txt")
	if err != nil {
		t.Fatal(err)
	}
	var words []avoidedWord
	for line := range strings.Lines(string(data)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		pattern, instead, ok := strings.Cut(strings.TrimSpace(line), " -> ")
		if !ok {
			t.Fatalf("avoided_words.txt: invalid line %q, want PATTERN -> ADVICE", line)
		}
		words = append(words, avoidedWord{regexp.MustCompile(`(?i)\b(` + pattern + `)\b`), instead})
	}
	return words
}

// avoidedWordsIn returns a finding for each avoided word in the messages of a file. A message is a string literal with
// a space. Other literals are keys and file names, which cannot change without breaking compatibility.
func avoidedWordsIn(file *ast.File, words []avoidedWord) []string {
	var findings []string
	for node := range ast.Preorder(file) {
		literal, ok := node.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING || !strings.Contains(literal.Value, " ") {
			continue
		}
		text := strings.ReplaceAll(literal.Value, `\n`, " ")
		for _, word := range words {
			if found := word.pattern.FindString(text); found != "" {
				findings = append(findings, strconv.Quote(found)+": write "+word.instead)
			}
		}
	}
	return findings
}

// TestMessagesUsePlainWords checks help texts, errors and log lines.
func TestMessagesUsePlainWords(t *testing.T) {
	words := readAvoidedWords(t)
	for _, source := range parseSources(t) {
		if !source.isProduct() {
			continue
		}
		for _, finding := range avoidedWordsIn(source.file, words) {
			t.Errorf("%s: %s", source.path, finding)
		}
	}
}

func TestAvoidedWordsAreFound(t *testing.T) {
	const source = `package p; var a, b, c = "start it\nAnew", "anew", "renew the token"`
	file, err := parser.ParseFile(token.NewFileSet(), "planted.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	got, want := avoidedWordsIn(file, readAvoidedWords(t)), []string{`"Anew": write "again"`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
