// Package tooltest gives tests of the command line a controlled environment: its variables and its terminal.
package tooltest

import (
	"errors"
	"os"

	"github.com/skiffmq/skiff/cmd/app/profile"
)

// Isolate keeps the developer's profiles, clusters and terminal away from this process and its children. Call it in TestMain.
func Isolate() error {
	// Not even root can create this directory, so a test that needs profiles must set its own file.
	err := os.Setenv(profile.FileVariable, "/proc/skiff-test/profiles.yaml")
	for _, name := range []string{"SKIFF_PROFILE", "SKIFF_CONTROLLERS", "SKIFF_COMMAND_CONFIG", "SKIFF_DATA", "COLUMNS", "TERM"} {
		err = errors.Join(err, os.Unsetenv(name))
	}
	return err
}
