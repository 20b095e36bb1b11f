package sasl

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

// jaasExamples maps texts to their options, or to nil if they are invalid.
var jaasExamples = map[string]map[string]string{
	`a.B required;`: {},
	`a.B REQUIRED username="ann" user_a-b.c = 'secret"; x' on=true ;`: {"username": "ann", "user_a-b.c": `secret"; x`, "on": "true"},
	"a.B /* x */ required // y\n \"user_a@b\"=\"//secret\";":          {"user_a@b": "//secret"},
	`a.B required password="\"\\\t\101\q" empty="";`:                  {"password": "\"\\\tAq", "empty": ""},

	``:                                  nil,
	`a.B secret;`:                       nil,
	`a.B required password="secret"`:    nil,
	`a.B required password="secret;`:    nil,
	`a.B required password=secret!;`:    nil,
	`a.B required secret;`:              nil,
	`a.B required; c.D required a="b";`: nil,
}

func TestParseJAAS(t *testing.T) {
	for text, want := range jaasExamples {
		got, err := ParseJAAS(text)
		if (err != nil) != (want == nil) || !maps.Equal(got.Options, want) {
			t.Errorf("%s: got %q, %v; want %q", text, got.Options, err, want)
		}
		if shown := fmt.Sprintf("%+v %v", got, err); strings.Contains(shown, "secret") {
			t.Errorf("the password is visible in %s", shown)
		}
	}
}

func FuzzJAAS(f *testing.F) {
	for text := range jaasExamples {
		f.Add(text)
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseJAAS(text)
		if err != nil {
			return
		}
		written := `"` + escape(parsed.Module) + `" required`
		for key, value := range parsed.Options {
			written += ` "` + escape(key) + `"="` + escape(value) + `"`
		}
		if again, err := ParseJAAS(written + ";"); err != nil ||
			again.Module != parsed.Module || !maps.Equal(again.Options, parsed.Options) {
			t.Errorf("%s reads back as %q, %v", written, again.Options, err)
		}
	})
}

// Each module of a file must survive the conversion to a value of sasl.jaas.config.
func FuzzJAASFile(f *testing.F) {
	f.Add("KafkaServer { a required b=\"\\\"\\\\\\n\" 'c d'=e; f optional; }; // end")
	f.Add("A { a required; }; A { a required; };")
	f.Fuzz(func(t *testing.T, text string) {
		sections, _ := ParseJAASFile(text)
		for _, modules := range sections {
			for _, j := range modules {
				again, err := ParseJAAS(j.Text())
				if err != nil || again.Module != j.Module || !maps.Equal(again.Options, j.Options) {
					t.Fatalf("%q: got %q, %v", j.Text(), again.Text(), err)
				}
			}
		}
	})
}
