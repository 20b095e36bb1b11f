package daemon

import (
	"runtime"
	"runtime/debug"
)

// release is set by the linker (make build); it is empty in a plain go build.
var release string

// BuildInfo is what `skiff version` prints.
type BuildInfo struct {
	// Version is the release, or "dev".
	Version string `json:"version" yaml:"version"`
	// Revision is the Git commit, or empty if unknown. A trailing "+" marks uncommitted changes.
	Revision string `json:"revision" yaml:"revision"`
	// Go is the toolchain.
	Go string `json:"go" yaml:"go"`
	// Platform is os/arch.
	Platform string `json:"platform" yaml:"platform"`
}

// ReadBuildInfo returns the build information embedded in the binary.
func ReadBuildInfo() BuildInfo {
	info := BuildInfo{Version: Version(), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	build, ok := debug.ReadBuildInfo()
	if !ok {
		return info
	}
	changed := ""
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			info.Revision = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				changed = "+"
			}
		}
	}
	if info.Revision != "" {
		info.Revision += changed
	}
	return info
}

// Version returns the release, or "dev" for a development build.
func Version() string {
	if release == "" {
		return "dev"
	}
	return release
}
