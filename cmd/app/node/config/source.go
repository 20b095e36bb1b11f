package config

import "fmt"

// SourceKind is the kind of place that a value comes from. A greater kind takes precedence.
type SourceKind int

// The kinds in ascending precedence.
const (
	SourceDefault SourceKind = iota
	SourceImage
	SourceFile
	SourceEnv
	SourceFlag
	// SourceHelm is a value of the Helm chart.
	SourceHelm
)

// Source is where one value was found.
type Source struct {
	Kind SourceKind
	// Name is the file, the variable or the flag.
	Name string
	// Line is the line number in a file, starting at 1. It is 0 for other sources.
	Line int
}

// String returns, for example, "server.properties:12", "env KAFKA_NODE_ID", "flag --node-id" or "default".
func (s Source) String() string {
	switch s.Kind {
	case SourceImage:
		return "default of the container image"
	case SourceFile:
		return fmt.Sprintf("%s:%d", s.Name, s.Line)
	case SourceEnv:
		return "env " + s.Name
	case SourceFlag:
		return "flag " + s.Name
	case SourceHelm:
		return "Helm value " + s.Name
	case SourceDefault:
		return "default"
	}
	return "default"
}

// Setting is one key with a value, as found in one source.
type Setting struct {
	// Key is the config key. Names of environment variables are already converted.
	Key string
	// Value as written, without surrounding white space.
	Value  string
	Source Source
}
