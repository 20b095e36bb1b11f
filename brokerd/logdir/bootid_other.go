//go:build !linux && !darwin

package logdir

// SystemBootID returns "" on this platform, so a kill is treated like a power failure.
func SystemBootID() string { return "" }
