package pattern

import (
	"strings"
	"testing"
)

func TestAPatternMatchesTheWholeName(t *testing.T) {
	for text, want := range map[string]bool{"app-1": true, "app": false, "pp-1": false, "app|app-1": true, "a.*?": true} {
		if matches, err := Compile(text); err != nil || matches("app-1") != want {
			t.Errorf("%s: %v, want a match: %t", text, err, want)
		}
	}
}

func TestACostlyPatternIsRefused(t *testing.T) {
	folded := func(element string) string { return "(?i)[" + strings.Repeat(element, unicodeMax+1) + "]" }
	for text, valid := range map[string]bool{
		strings.Repeat("x", bytesMax): true, strings.Repeat("é", 100): true, strings.Repeat(`app-\d+|`, 100): true,
		strings.Repeat("x", bytesMax+1): false, strings.Repeat("x{1000}", 17): false, "(": false,
		folded("B-\U0001e942"): false, folded(`B-\x{1e942}`): false, folded(`B-\777`): false, folded(`\pL`): false,
	} {
		if _, err := Compile(text); valid != (err == nil) {
			t.Errorf("%.30q: %v", text, err)
		}
	}
}
