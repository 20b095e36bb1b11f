package session

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/exit"
)

// Confirm prompts for confirmation. If stdin is not a terminal, it succeeds without a prompt.
func Confirm(cmd *cobra.Command, question string) error {
	if _, err := unix.IoctlGetWinsize(int(os.Stdin.Fd()), unix.TIOCGWINSZ); err != nil {
		return nil
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s [y/N] ", question)
	resp, err := bufio.NewReader(io.LimitReader(os.Stdin, 1024)).ReadString('\n')
	if err != nil || !strings.HasPrefix(strings.ToLower(strings.TrimSpace(resp)), "y") {
		return exit.Failed("answer y, or use --yes", "not confirmed")
	}
	return nil
}
