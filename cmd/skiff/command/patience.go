package command

import (
	"fmt"
	"time"
)

// timeoutFlag is a flag value that accepts a positive duration.
type patience time.Duration

// maxTimeout keeps deadline arithmetic from overflowing.
const longestPatience = 365 * 24 * time.Hour

// Set implements pflag.Value.
func (p *patience) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > longestPatience {
		return fmt.Errorf("want a positive duration such as 30s, 5m or 2h (at most one year)")
	}
	*p = patience(d)
	return nil
}

// String implements pflag.Value.
func (p *patience) String() string { return time.Duration(*p).String() }

// Type implements pflag.Value.
func (p *patience) Type() string { return "duration" }
