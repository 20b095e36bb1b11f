package scripts

import (
	"bufio"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
)

// lineBytesMax limits a line of the input of grep.
const lineBytesMax = 16 << 20

// lookaround matches a pattern as (?<=BEFORE) or BEFORE\K, the part to print, and (?=AFTER). RE2 has none of these.
var lookaround = regexp.MustCompile(`^(?:\(\?<=((?:\\.|[^()\\])*)\)|(.*)\\K)?(.*?)(?:\(\?=((?:\\.|[^()\\])*)\))?$`)

// perlGrep is grep -P, which BusyBox lacks. Scripts use it to cut a value out of a line.
func (c *call) perlGrep(context.Context) error {
	c.flags.BoolP("perl-regexp", "P", true, "accepted")
	only, quiet := c.flags.BoolP("only-matching", "o", false,
		"print only the matches"), c.flags.BoolP("quiet", "q", false, "print nothing")
	count, invert := c.flags.BoolP("count", "c", false,
		"print the number of lines"), c.flags.BoolP("invert-match", "v", false, "select the other lines")
	fold, most := c.flags.BoolP("ignore-case", "i", false,
		"ignore the case"), c.flags.IntP("max-count", "m", -1, "stop after `N` lines")
	if err := c.parse(); err != nil {
		return err
	}
	parts := lookaround.FindStringSubmatch(c.flags.Arg(0))
	if c.flags.NArg() < 1 || c.flags.NArg() > 2 || parts == nil {
		return c.unsupported("want grep -P [-cioqv] [-m N] PATTERN [FILE]")
	}
	pattern, err := regexp.Compile(map[bool]string{true: "(?i)"}[*fold] + "(?:" +
		parts[1] + parts[2] + ")(?P<shown>" + parts[3] + ")(?:" + parts[4] + ")")
	if err != nil {
		return c.unsupported("%v", err)
	}
	input := io.NopCloser(c.Stdin)
	if c.flags.NArg() == 2 {
		if input, err = os.Open(c.flags.Arg(1)); err != nil {
			return err
		}
	}
	defer input.Close()
	lines, selected := bufio.NewScanner(input), 0
	lines.Buffer(nil, lineBytesMax)
	for selected != *most && !(*quiet && selected > 0) && lines.Scan() {
		matches := pattern.FindAllStringSubmatch(lines.Text(), -1)
		if (matches == nil) != *invert {
			continue
		}
		switch selected++; {
		case *quiet || *count:
		case *only:
			for _, match := range matches {
				c.printf("%s", strings.TrimPrefix(match[pattern.SubexpIndex("shown")]+"\n", "\n"))
			}
		default:
			c.printf("%s\n", lines.Text())
		}
	}
	if *count && !*quiet {
		c.printf("%d\n", selected)
	}
	if selected == 0 && lines.Err() == nil {
		return errSilent
	}
	return lines.Err()
}
