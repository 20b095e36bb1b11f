package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	licencesName = "THIRD_PARTY_LICENSES"
	licencesHead = "Skiff contains the software below. `go mod download MODULE@VERSION` gets the source code of a module.\n"
	// vendoredDir has the scripts that the console embeds.
	vendoredDir = "../cmd/app/console/assets/vendored"
)

var licenceFile = regexp.MustCompile(`(?i)^(\w+-)?(licen[cs]e|copying|notice|patents)\b`)

// collectLicences writes the licences of everything that the binaries contain to the work directory.
func (r *release) collectLicences() error {
	dirs, err := linkedDirectories()
	if err != nil {
		return err
	}
	dirs["The scripts of the console"] = []string{vendoredDir}
	text := []byte(licencesHead)
	for _, name := range slices.Sorted(maps.Keys(dirs)) {
		licences, err := readLicences(dirs[name])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		text = fmt.Appendf(text, "\n%s\n%s\n%s", strings.Repeat("=", 80), name, licences)
	}
	return os.WriteFile(filepath.Join(r.work, licencesName), text, 0o644)
}

// linkedDirectories returns the directories of each module that skiff links on any platform: that of the module, and
// those down to its linked packages. A package that was copied from elsewhere can have a licence of its own.
func linkedDirectories() (map[string][]string, error) {
	const format = `{{if .Standard}}Go|{{.Root}}|{{.Root}}` +
		`{{else if not .Module.Main}}{{.Module.Path}}@{{.Module.Version}}|{{.Module.Dir}}|{{.Dir}}{{end}}`
	dirs := map[string][]string{}
	for _, system := range systems {
		for _, arch := range architectures {
			out, err := goCommand(system, arch, "list", "-deps", "-f", format, "./cmd/skiff").Output()
			if err != nil {
				return nil, fmt.Errorf("list the packages for %s/%s: %w", system, arch, err)
			}
			for line := range strings.Lines(string(out)) {
				fields := strings.Split(strings.TrimSpace(line), "|")
				for dir := fields[2]; len(dir) >= len(fields[1]); dir = filepath.Dir(dir) {
					dirs[fields[0]] = append(dirs[fields[0]], dir)
				}
			}
		}
	}
	return dirs, nil
}

// readLicences joins the licence files of the directories. It fails if there is none, because then Skiff may have no
// right to distribute the code.
func readLicences(dirs []string) ([]byte, error) {
	dirs = slices.Compact(slices.Sorted(slices.Values(dirs)))
	var text []byte
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			if file.IsDir() || !licenceFile.MatchString(file.Name()) || filepath.Ext(file.Name()) == ".go" {
				continue
			}
			path := filepath.Join(dir, file.Name())
			data, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			text = fmt.Appendf(text, "\n--- %s\n\n%s", strings.TrimPrefix(path, dirs[0]+"/"), data)
		}
	}
	if text == nil {
		return nil, fmt.Errorf("%s has no licence file", dirs[0])
	}
	return text, nil
}

// licencesIn returns the collected licences as a member of an archive. dir is empty or ends with a slash.
func (r *release) licencesIn(dir string) entry {
	return entry{name: dir + licencesName, mode: 0o644, source: filepath.Join(r.work, licencesName)}
}

func (r *release) writeLicences() error {
	data, err := os.ReadFile(filepath.Join(r.work, licencesName))
	if err != nil {
		return err
	}
	return r.write(licencesName, data)
}
