package command

import (
	"fmt"
	"time"
)

// patience is a flag with the time that a command may take: more than nothing.
type patience time.Duration

// longestPatience is beyond what anybody waits for; sums with the present cannot overflow below it.
const longestPatience = 365 * 24 * time.Hour

// Set reads 90s, 5m or 2h30m.
func (p *patience) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > longestPatience {
		return fmt.Errorf("want a time such as 30s, 5m or 2h, of at most a year")
	}
	*p = patience(d)
	return nil
}

// String is the time as it can be given again.
func (p *patience) String() string { return time.Duration(*p).String() }

// Type names the kind of value in the help text.
func (p *patience) Type() string { return "duration" }
