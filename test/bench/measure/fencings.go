package measure

import (
	"os"
	"strings"
)

// ExpiredSessions returns the lines in the logs of quorum nodes that report a fencing for missed heartbeats.
func ExpiredSessions(logs ...string) (lines []string, _ error) {
	for _, path := range logs {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "fencing a broker") && strings.Contains(line, "session_expired") {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines, nil
}
