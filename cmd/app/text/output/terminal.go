package output

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/exit"
)

// Size is the size of a terminal.
type Size struct{ Columns, Lines int }

// Terminal reports whether w is a terminal that can redraw, and returns its size. It also accepts a result of [Escape].
func Terminal(w io.Writer) (Size, bool) {
	file, ok := unwrap(w).(*os.File)
	if !ok || os.Getenv("TERM") == "dumb" {
		return Size{}, false
	}
	conn, err := file.SyscallConn() // not file.Fd, which makes the file blocking
	if err != nil {
		return Size{}, false
	}
	var size *unix.Winsize
	if conn.Control(func(fd uintptr) { size, err = unix.IoctlGetWinsize(int(fd), unix.TIOCGWINSZ) }) != nil || err != nil {
		return Size{}, false
	}
	// A serial line or a new pseudo-terminal has the size 0.
	return Size{Columns: cmp.Or(int(size.Col), Columns), Lines: cmp.Or(int(size.Row), 24)}, true
}

// unwrap returns the writer below [Escape] and [Progress].
func unwrap(w io.Writer) io.Writer {
	switch outer := w.(type) {
	case escaper:
		return unwrap(outer.w)
	case *Progress:
		return unwrap(outer.w)
	}
	return w
}

// width returns the column at which text for w wraps.
func width(w io.Writer) int {
	if f, ok := unwrap(w).(*frame); ok {
		return f.width
	}
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		return n
	}
	if size, ok := Terminal(w); ok {
		return min(size.Columns, Columns)
	}
	return Columns
}

// The control sequences that a Screen uses (ECMA-48 and DEC's private modes).
const (
	cursorUp    = "\x1b[%dA"
	eraseLine   = "\x1b[K"
	eraseBelow  = "\x1b[J"
	autowrapOff = "\x1b[?7l"
	autowrapOn  = "\x1b[?7h"
)

// Screen shows a series of frames. On a terminal each frame replaces the previous one. Elsewhere the frames follow each
// other, separated by an empty line. A Screen is not safe for concurrent use.
//
// Each write restores the terminal's modes, so a killed command leaves nothing to reset.
type Screen struct {
	w io.Writer
	// drawn is the number of lines in the last frame.
	drawn int
}

// NewScreen returns a screen that writes to w. Other writes to the terminal must wait until after [Screen.Clear].
func NewScreen(w io.Writer) *Screen { return &Screen{w: unwrap(w)} }

// frame collects the text of a frame, for a destination of the given width.
type frame struct {
	bytes.Buffer
	width int
}

// Draw shows what draw writes. If draw fails, the previous frame stays.
func (s *Screen) Draw(draw func(w io.Writer) error) error {
	f := &frame{width: width(s.w)}
	if err := draw(Escape(f)); err != nil {
		return err
	}
	var lines []string
	for line := range strings.Lines(f.String()) {
		lines = append(lines, strings.TrimSuffix(line, "\n"))
	}
	size, ok := Terminal(s.w)
	if !ok {
		return s.appendFrame(lines)
	}
	// The cursor cannot return to a line that has scrolled away. It needs one line itself.
	if room := max(size.Lines-1, 1); len(lines) > room {
		lines = append(lines[:room-1], fmt.Sprintf("%d more lines do not fit this terminal", len(lines)-room+1))
	}
	return s.replaceFrame(lines)
}

// Clear erases the last frame from a terminal.
func (s *Screen) Clear() error {
	if s.drawn == 0 {
		return nil
	}
	if _, ok := Terminal(s.w); !ok {
		return nil
	}
	return s.replaceFrame(nil)
}

func (s *Screen) appendFrame(lines []string) error {
	var text strings.Builder
	if s.drawn > 0 {
		text.WriteString("\n")
	}
	for _, line := range lines {
		text.WriteString(line + "\n")
	}
	return s.write(text.String(), len(lines))
}

// replaceFrame turns autowrap off, so that each line takes exactly one line of the terminal, whatever its width.
func (s *Screen) replaceFrame(lines []string) error {
	var text strings.Builder
	if s.drawn > 0 {
		fmt.Fprintf(&text, cursorUp, s.drawn)
	}
	text.WriteString("\r" + autowrapOff)
	for _, line := range lines {
		text.WriteString(eraseLine + line + "\n")
	}
	text.WriteString(eraseBelow + autowrapOn)
	return s.write(text.String(), len(lines))
}

func (s *Screen) write(text string, lines int) error {
	s.drawn = lines
	if _, err := io.WriteString(s.w, text); err != nil {
		return exit.Failed("", "print: %v", err)
	}
	return nil
}
