package cli

import (
	"fmt"
	"time"
)

// timeoutFlag is a flag value that accepts a positive duration.
type timeoutFlag time.Duration

// maxTimeout keeps deadline arithmetic from overflowing.
const maxTimeout = 365 * 24 * time.Hour

// Set implements pflag.Value.
func (p *timeoutFlag) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxTimeout {
		return fmt.Errorf("want a positive duration such as 30s, 5m or 2h (at most one year)")
	}
	*p = timeoutFlag(d)
	return nil
}

// String implements pflag.Value.
func (p *timeoutFlag) String() string { return time.Duration(*p).String() }

// Type implements pflag.Value.
func (p *timeoutFlag) Type() string { return "duration" }
