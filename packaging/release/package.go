package main

import (
	"bytes"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	_ "github.com/goreleaser/nfpm/v2/rpm" // registers the format
)

// writePackage builds the package that linux/nfpm.yaml describes.
func (r *release) writePackage(format, arch string) error {
	binary, err := r.binary("linux", arch)
	if err != nil {
		return err
	}
	variables := map[string]string{"VERSION": r.version, "ARCH": arch, "BINARY": binary, "GENERATED": r.work}
	config, err := nfpm.ParseFileWithEnvMapping("linux/nfpm.yaml", func(name string) string { return variables[name] })
	if err != nil {
		return err
	}
	info, err := config.Get(format)
	if err != nil {
		return err
	}
	info.MTime = r.time
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	if err := packager.Package(nfpm.WithDefaults(info), &out); err != nil {
		return err
	}
	return r.write(packager.ConventionalFileName(info), out.Bytes())
}
