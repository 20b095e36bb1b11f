package quorum

import (
	"testing"

	"github.com/skiffmq/skiff/internal/disk"
)

func TestLowSpaceHasHysteresis(t *testing.T) {
	const low = 100
	for _, c := range []struct {
		was  bool
		free int64
		is   bool
	}{
		{false, low, false}, {false, low - 1, true}, {true, low, true}, {true, 2*low - 1, true}, {true, 2 * low, false},
	} {
		if got := isLow(c.was, c.free, low); got != c.is {
			t.Errorf("%+v: %t", c, got)
		}
	}
	if got := lowThreshold(DefaultFreeBytesLow, 160<<20); got != 10<<20 {
		t.Errorf("the threshold for a 160 MiB disk is %d bytes", got)
	}
}

func TestSpaceOfADirectory(t *testing.T) {
	free, total, err := disk.Space(t.TempDir())
	if err != nil || free < 0 || total <= 0 || free > total {
		t.Errorf("%d of %d, %v", free, total, err)
	}
	if _, _, err := disk.Space("/no/such/directory"); err == nil {
		t.Error("no error for a missing directory")
	}
}
