package advice

import "testing"

func TestANameInACommandStaysOneArgument(t *testing.T) {
	for name, want := range map[string]string{
		"billing":        "billing --dry-run",
		"it's $(id)":     `'it'\''s $(id)' --dry-run`,
		"--profile=a":    "--dry-run -- --profile=a",
		`\';id;#`:        `$'\x5c\x27\x3bid\x3b\x23' --dry-run`,
		"a` or `id":      `$'a\x60\x20or\x20\x60id' --dry-run`,
		"billing\x00old": `$'billing\x5cx00old' --dry-run`,
	} {
		if got := Command("group delete", name, "--dry-run"); got != "skiff group delete "+want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}
