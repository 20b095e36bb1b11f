package config

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/internal/exit"
)

// Report prints err on one line, followed by its fix if it has one. It returns the exit code.
func Report(w io.Writer, program string, err error) int {
	if err == nil {
		return exit.CodeOK
	}
	fmt.Fprintf(w, "%s: %s\n", program, human.Printable(strings.ReplaceAll(err.Error(), "\n", "; ")))
	if stop, ok := errors.AsType[*exit.Error](err); ok && stop.Fix != "" {
		fmt.Fprintf(w, "fix: %s\n", human.Printable(stop.Fix))
	}
	return exit.CodeOf(err)
}
