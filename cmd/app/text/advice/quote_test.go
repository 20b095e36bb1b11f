package advice

import (
	"fmt"
	"testing"
)

func TestANameInACommandStaysOneArgument(t *testing.T) {
	for name, want := range map[string]string{
		"billing":        "billing --dry-run",
		"it's $(id)":     `'it'\''s $(id)' --dry-run`,
		"--profile=a":    "--dry-run -- --profile=a",
		`\';id;#`:        `$'\x5c\x27\x3bid\x3b\x23' --dry-run`,
		"a` or `id":      `$'a\x60\x20or\x20\x60id' --dry-run`,
		"billing\x00old": `$'billing\x5cx00old' --dry-run`,
	} {
		if got := Command("group delete", name, "--dry-run").String(); got != "skiff group delete "+want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}

func TestAValueNeverBecomesACommandOrSeveralArguments(t *testing.T) {
	restart := Next("run `skiff node restart %s --data %s`", "b3", "/my data")
	for want, got := range map[string]Step{
		"read x, then run `skiff node restart b3 --data '/my data'` or `skiff doctor` 6": Next("read %s, then %s or `skiff doctor`",
			"x", restart),
		"check `skiff topic delete a` with `df -i /` 0": Next("check %s with `df -i %s`",
			"`skiff topic delete a`", "/"),
		"run `skiff doctor` 2": Next("run %s", Args{"skiff", "doctor"}),
	} {
		if fmt.Sprint(got.Fix, " ", len(got.Command)) != want {
			t.Errorf("got %#v, want %s", got, want)
		}
	}
}
