// Package kafka breaks the rules that hold for every package.
package kafka

import (
	"errors"
	"io"
)

// Serve compares errors by identity.
func Serve(err error) int {
	if err == io.EOF { // want errorlint
		return 1
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return 0
	}
	return 2
}

func Bare() {} // want revive

// Excused is excused without a reason.
func Excused(err error) bool {
	return err == io.EOF //nolint // want nolintlint
}
