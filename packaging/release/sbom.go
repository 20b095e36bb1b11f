package main

import (
	"bytes"
	"debug/buildinfo"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// writeSBOM lists the modules that the linker recorded in a binary, and some packages.
// Unlike go.mod, that excludes test dependencies.
func (r *release) writeSBOM(name, binary string, packages ...debianPackage) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	skiff := component(info.Main.Path, "v"+r.version)
	skiff.Type = cdx.ComponentTypeApplication
	components := []cdx.Component{component("stdlib", strings.TrimPrefix(info.GoVersion, "go"))}
	for _, module := range info.Deps {
		components = append(components, component(module.Path, module.Version))
	}
	for _, p := range packages {
		url := "pkg:deb/debian/" + p.name + "@" + strings.ReplaceAll(p.version, "+", "%2B")
		components = append(components, cdx.Component{
			Type: cdx.ComponentTypeApplication, Name: p.name, Version: p.version, PackageURL: url, BOMRef: url,
			Licenses:           &cdx.Licenses{{Expression: p.licence}},
			ExternalReferences: &[]cdx.ExternalReference{{Type: cdx.ERTypeSourceDistribution, URL: p.sourceURL()}},
		})
	}
	bom := cdx.NewBOM()
	bom.Metadata, bom.Components = &cdx.Metadata{Timestamp: r.time.Format(time.RFC3339), Component: &skiff}, &components
	var out bytes.Buffer
	if err := cdx.NewBOMEncoder(&out, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom,
		cdx.SpecVersion1_6); err != nil {
		return err
	}
	return r.write(name, out.Bytes())
}

func component(module, version string) cdx.Component {
	url := "pkg:golang/" + module + "@" + strings.ReplaceAll(version, "+", "%2B")
	return cdx.Component{Type: cdx.ComponentTypeLibrary, Name: module, Version: version, PackageURL: url, BOMRef: url}
}

// writeImageSBOM describes the image. Its architectures have the same components.
func (r *release) writeImageSBOM() error {
	binary, err := r.binary("linux", architectures[0])
	if err != nil {
		return err
	}
	return r.writeSBOM("skiff-image.cdx.json", binary, debianPackages...)
}
