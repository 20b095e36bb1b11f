package mirror

import (
	"errors"
	"strings"
	"testing"
)

// An error can quote a whole response, such as the name of a host. Problems are kept and logged.
func TestAProblemIsShort(t *testing.T) {
	err, c := errors.New(strings.Repeat("x", 1<<16)), &groupCopier{}
	c.report(err.Error(), "%v", err)
	for _, p := range append(c.problems, problemOf(err)) {
		if n := len(p.group + p.detail); n > 2000 {
			t.Errorf("a problem has %d bytes", n)
		}
	}
}
