package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestChartHasTheVersionOfTheTagAndInstallsItsImage(t *testing.T) {
	t.Chdir("..")
	version := semanticVersion("v1.2.3", time.Time{})
	r := &release{version: version, repository: "example.com/skiff", tag: version}
	entries, err := r.chartEntries()
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, e := range entries {
		files[e.name] = string(e.data)
	}
	for line, name := range map[string]string{
		`version: "1.2.3"`:                  "skiff/Chart.yaml",
		`appVersion: "1.2.3"`:               "skiff/Chart.yaml",
		`  repository: "example.com/skiff"`: "skiff/values.yaml",
		`  tag: "1.2.3"`:                    "skiff/values.yaml",
	} {
		if !strings.Contains(files[name], "\n"+line+"\n") {
			t.Errorf("%s has no line %s", name, line)
		}
	}
	if _, err := setKeys([]byte("name: skiff\n"), map[string]string{"version": "1"}); err == nil {
		t.Error("a missing key gives no error")
	}
}

func TestEveryLinkedModuleHasALicence(t *testing.T) {
	t.Chdir("..")
	r := &release{work: t.TempDir()}
	if err := r.collectLicences(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(r.work, licencesName))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"\nGo\n", "github.com/hashicorp/raft@", "Mozilla Public License", "uplot-LICENSE"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the licences lack %q", want)
		}
	}
	if strings.Contains(string(text), "pgregory.net/rapid") {
		t.Error("the licences name a module that only tests use")
	}
	if _, err := readLicences([]string{t.TempDir()}); err == nil {
		t.Error("a module without a licence gives no error")
	}
}
