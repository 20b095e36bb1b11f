package main

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strconv"
)

const chartDir = "helm/skiff"

// writeChart writes the Helm chart as `helm package` would. It has the version of the release, and installs its image.
func (r *release) writeChart() error {
	entries, err := r.chartEntries()
	if err != nil {
		return fmt.Errorf("package the chart: %w", err)
	}
	data, err := r.tarGzip(entries)
	if err != nil {
		return err
	}
	return r.write("skiff-"+r.version+".tgz", data)
}

func (r *release) chartEntries() ([]entry, error) {
	values := map[string]map[string]string{
		"Chart.yaml":  {"version": r.version, "appVersion": r.version},
		"values.yaml": {"  repository": r.repository, "  tag": r.tag},
	}
	var entries []entry
	chart := os.DirFS(chartDir)
	err := fs.WalkDir(chart, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(chart, name)
		if err != nil {
			return err
		}
		if data, err = setKeys(data, values[name]); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		entries = append(entries, entry{name: "skiff/" + name, mode: 0o644, data: data})
		return nil
	})
	return entries, err
}

// setKeys replaces values in a YAML file, and keeps its comments. Each key includes its indentation.
func setKeys(file []byte, values map[string]string) ([]byte, error) {
	for key, value := range values {
		line := regexp.MustCompile(`(?m)^` + key + `: .*$`)
		if n := len(line.FindAll(file, -1)); n != 1 {
			return nil, fmt.Errorf("the key %q occurs %d times, want once", key, n)
		}
		file = line.ReplaceAllLiteral(file, []byte(key+": "+strconv.Quote(value)))
	}
	return file, nil
}
