package loglimit

import (
	"testing"

	"github.com/skiffmq/skiff/internal/invariants"
)

func TestCatchDoesNotHideAViolatedInvariant(t *testing.T) {
	invariants.Expect(t, 16, func() {
		err := NewPanics(nil).Catch("Produce", func() error {
			invariants.Failf(16, "test")
			return nil
		})
		t.Errorf("Catch returned %v", err)
	})
}
