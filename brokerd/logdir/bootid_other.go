//go:build !linux && !darwin

package logdir

// systemBootID returns "" on this platform, so a kill is treated like a power failure.
func systemBootID() string { return "" }
