// Package tooltest gives tests of the command line a controlled environment: its variables and its terminal.
package tooltest

import (
	"bufio"
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/cmd/app/profile"
)

// Isolate keeps the developer's profiles, clusters and terminal away from this process and its children.
// Call it in TestMain.
func Isolate() error {
	// Not even root can create this directory, so a test that needs profiles must set its own file.
	err := os.Setenv(profile.FileVariable, "/proc/skiff-test/profiles.yaml")
	for _, name := range []string{"SKIFF_PROFILE", "SKIFF_CONTROLLERS", "SKIFF_COMMAND_CONFIG", "SKIFF_DATA", "SKIFF_SOURCE_CONFIG", "COLUMNS", "TERM"} {
		err = errors.Join(err, os.Unsetenv(name))
	}
	// `skiff apply` would ask for confirmations on the controlling terminal. A session's leader would hang it up.
	session, _ := unix.Getsid(0)
	if session == os.Getpid() {
		return err
	}
	if tty, none := os.Open("/dev/tty"); none == nil {
		err = errors.Join(err, unix.IoctlSetInt(int(tty.Fd()), unix.TIOCNOTTY, 0), tty.Close())
	}
	return err
}

// Terminal is a real pseudo-terminal that records what it receives. Open it outside a synctest bubble; a test in a
// bubble may then write to it.
type Terminal struct {
	// File is the side that a command writes to.
	File     *os.File
	t        testing.TB
	received chan string
}

// endOfOutput tells the reader that it has everything. Closing the terminal cannot do that: Linux may report the end to
// the reader while the last output is still on its way.
const endOfOutput = '\x00'

// OpenTerminal returns a terminal of the given size.
func OpenTerminal(t testing.TB, columns, lines uint16) *Terminal {
	t.Helper()
	master, slave, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { slave.Close() })
	term := &Terminal{File: slave, t: t, received: make(chan string, 1)}
	go func() {
		defer master.Close()
		data, _ := bufio.NewReader(master).ReadString(endOfOutput) // it fails if the test ends without Close
		term.received <- strings.TrimSuffix(data, string(endOfOutput))
	}()
	if err := pty.Setsize(slave, &pty.Winsize{Cols: columns, Rows: lines}); err != nil {
		t.Fatal(err)
	}
	return term
}

// token matches a control sequence or one character.
var token = regexp.MustCompile(`(?s)\x1b\[(\??\d*)([A-Za-z])|.`)

// Close closes the terminal and replays what it has received. It returns the text that was visible after each frame of
// an output.Screen, and at the end.
func (term *Terminal) Close() (frames []string, final string) {
	defer term.File.Close()
	if _, err := term.File.Write([]byte{endOfOutput}); err != nil {
		term.t.Fatal(err)
	}
	lines, row := []string{""}, 0
	for _, m := range token.FindAllStringSubmatch(<-term.received, -1) {
		switch n, _ := strconv.Atoi(m[1]); {
		case m[2] == "A":
			row = max(row-n, 0)
		case m[2] == "K":
			lines[row] = ""
		case m[2] == "J":
			lines = append(lines[:row], "")
		case m[0] == "\x1b[?7h":
			frames = append(frames, strings.Join(lines, "\n"))
		case m[0] == "\r" || m[0] == "\x1b[?7l":
		case m[0] == "\n":
			if row++; row == len(lines) {
				lines = append(lines, "")
			}
		default: // text that was not erased stays visible, and so does an unknown sequence
			lines[row] += m[0]
		}
	}
	return frames, strings.Join(lines, "\n")
}
