package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/internal/exit"
)

// mayBeEmpty is the annotation of a flag that accepts an empty value.
const mayBeEmpty = "skiff-may-be-empty"

// errEmpty is returned for an empty flag value.
var errEmpty = errors.New("is a shell variable unset?")

// RefuseEmpty makes the string flags of a set reject empty values and empty list items. These usually come from unset
// shell variables. If --topic "$T" were treated as "no --topic", a purge would apply to every topic.
func RefuseEmpty(set *pflag.FlagSet) {
	set.VisitAll(func(f *pflag.Flag) {
		_, done := f.Value.(nonEmpty)
		if done || f.Annotations[mayBeEmpty] != nil || !slices.Contains([]string{"string", "stringSlice", "stringArray"}, f.Value.Type()) {
			return
		}
		f.Value = nonEmpty{f.Value}
		if f.DefValue == "[]" {
			f.DefValue = "" // pflag does not recognise the zero value of the wrapped type, and would print it in the help
		}
	})
}

// nonEmpty wraps a flag value to reject empty strings.
type nonEmpty struct{ pflag.Value }

// Set implements [pflag.Value].
func (v nonEmpty) Set(text string) error {
	items := []string{text}
	if v.Type() == "stringSlice" {
		items = strings.Split(text, ",")
	}
	if slices.Contains(items, "") {
		return errEmpty
	}
	return v.Value.Set(text)
}

// FlagError converts a flag parsing error of a command, such as "skiff topic create", to a usage error. For an unknown
// flag it suggests the closest match.
func FlagError(command string, flags *pflag.FlagSet, err error) error {
	cause, fix := err.Error(), command+" --help"
	var missing *pflag.NotExistError
	if errors.As(err, &missing) {
		if near := nearestFlag(flags, missing.GetSpecifiedName()); near != "" {
			fix = "did you mean --" + near + "? See " + fix
		}
	}
	var invalid *pflag.InvalidValueError
	if errors.As(err, &invalid) {
		cause = fmt.Sprintf("--%s %q: %s", invalid.GetFlag().Name, invalid.GetValue(), flagCause(err))
	}
	return &exit.Error{Code: exit.CodeUsage, Cause: cause, Fix: fix, Err: err}
}

// flagCause describes the expected value. The errors of strconv are not shown, because they name Go functions.
func flagCause(err error) string {
	var number *strconv.NumError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.Is(err, errEmpty):
		return "it is empty; " + errEmpty.Error()
	case errors.Is(err, strconv.ErrRange):
		return "the number is out of range"
	case errors.As(err, &number) && number.Func == "ParseBool":
		return "want true or false"
	case errors.As(err, &number):
		return "want a number"
	case errors.As(err, &invalid) && invalid.GetFlag().Value.Type() == "duration":
		return "want a duration such as 30s, 5m or 2h"
	}
	return errors.Unwrap(err).Error()
}
