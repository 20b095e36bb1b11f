package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Block is a code block of a Markdown document.
type Block struct {
	// File and Line locate the first line of Text.
	File string
	Line int
	// Chapter is the last heading of level 2 above the block, and Section the last heading of any level.
	Chapter, Section string
	// Language and Tag are the first word after the opening fence and the rest, such as "sh" and "on c1".
	Language, Tag string
	Text          string
}

// ReadBlocks returns the code blocks of the files, in order.
func ReadBlocks(t testing.TB, files ...string) (blocks []Block) {
	t.Helper()
	for _, file := range files {
		document, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		blocks = append(blocks, ParseBlocks(file, string(document))...)
	}
	return blocks
}

// ParseBlocks returns the code blocks of a document, without the indentation of their fences.
func ParseBlocks(file, document string) (blocks []Block) {
	b, indent, open := Block{File: file}, "", false
	for i, line := range strings.Split(document, "\n") {
		before, info, fence := strings.Cut(line, "```")
		switch fence = fence && strings.TrimSpace(before) == ""; {
		case fence && !open:
			b.Line, indent, open = i+2, before, true
			b.Language, b.Tag, _ = strings.Cut(strings.TrimSpace(info), " ")
			blocks = append(blocks, b)
		case fence:
			open = false
		case open:
			blocks[len(blocks)-1].Text += strings.TrimPrefix(line, indent) + "\n"
		case strings.HasPrefix(line, "#"):
			if b.Section = strings.TrimLeft(line, "# "); strings.HasPrefix(line, "## ") {
				b.Chapter = b.Section
			}
		}
	}
	return blocks
}

// InChapter returns the blocks of one chapter of a file. It fails the test if there are none.
func InChapter(t testing.TB, file, chapter string) []Block {
	t.Helper()
	blocks := slices.DeleteFunc(ReadBlocks(t, file), func(b Block) bool { return b.Chapter != chapter })
	if len(blocks) == 0 {
		t.Fatalf("%s has no code blocks under %q", file, chapter)
	}
	return blocks
}

// Lines returns a block for each line that is not empty.
func (b Block) Lines() (lines []Block) {
	for i, text := range strings.Split(b.Text, "\n") {
		line := b
		if line.Line, line.Text = b.Line+i, strings.TrimSpace(text); line.Text != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// String returns FILE:LINE and the text.
func (b Block) String() string {
	return fmt.Sprintf("%s:%d: %s", filepath.Base(b.File), b.Line, b.Text)
}

// Shell runs the commands of a document in bash. A script stops at the first command that fails.
type Shell struct {
	dir string
	env []string
	// functions holds the definitions that precede every script.
	functions string
}

// NewShell returns a shell that works in dir, and has the command skiff.
func NewShell(t testing.TB, dir string) *Shell {
	t.Helper()
	s := &Shell{dir: dir, env: os.Environ()}
	s.Define("skiff", fmt.Sprintf(`%q "$@"`, Binary(t)))
	return s
}

// Export sets variables, given as NAME=VALUE, for all later scripts.
func (s *Shell) Export(variables ...string) { s.env = append(s.env, variables...) }

// Define adds a command that stands in for a program, such as systemctl.
func (s *Shell) Define(name, script string) { s.functions += name + "() { " + script + "\n}\n" }

// Run runs a script, and returns its combined output and its exit code. The error is nil only for exit code 0.
func (s *Shell) Run(ctx context.Context, script string) (output string, code int, err error) {
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", s.functions+script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.dir, s.env, 5*time.Second
	out, err := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode(), err
}
