package session

import (
	"fmt"
	"time"
)

// TimeoutFlag is a flag value that accepts a positive duration.
type TimeoutFlag time.Duration

// MaxTimeout keeps deadline arithmetic from overflowing.
const MaxTimeout = 365 * 24 * time.Hour

// Set implements pflag.Value.
func (p *TimeoutFlag) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > MaxTimeout {
		return fmt.Errorf("want a positive duration such as 30s, 5m or 2h (at most one year)")
	}
	*p = TimeoutFlag(d)
	return nil
}

// String implements pflag.Value.
func (p *TimeoutFlag) String() string { return time.Duration(*p).String() }

// Type implements pflag.Value.
func (p *TimeoutFlag) Type() string { return "duration" }
