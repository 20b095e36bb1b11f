package moves

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// Line is one change as `skiff history -o json` prints it.
type Line struct {
	// Time of the decision and the metadata offset of its first record.
	Time           time.Time `json:"time"`
	MetadataOffset int64     `json:"metadata_offset"`
	// The kind and the name of the changed object. A partition is named TOPIC-PARTITION.
	Kind    string `json:"kind"`
	Subject string `json:"subject"`
	// Change describes the change. The state before a creation, or after a deletion, is empty.
	Change string `json:"change"`
	Before string `json:"before"`
	After  string `json:"after"`
	// ReasonCode and Reason give the controller's reason. Request is the kind of request that caused the change.
	ReasonCode string `json:"reason_code"`
	Reason     string `json:"reason"`
	Request    string `json:"request"`
}

// ReadLines reads the output of `skiff history -o json`.
func ReadLines(output string) ([]Line, error) {
	var lines []Line
	if err := json.Unmarshal([]byte(output), &lines); err != nil {
		return nil, fmt.Errorf("output of skiff history: %w", err)
	}
	return lines, nil
}

// noLeader is the leader id of a leaderless partition.
const noLeader = -1

// leadership is a partition's leader and leader epoch.
type leadership struct{ leader, epoch int64 }

// leadershipWords matches the start of fsm.Partition.String.
var leadershipWords = regexp.MustCompile(`^leader (-?\d+) epoch (\d+)/\d+ `)

// readLeadership parses the leader and leader epoch from a formatted partition state.
func readLeadership(state string) (leadership, error) {
	found := leadershipWords.FindStringSubmatch(state)
	if found == nil {
		return leadership{}, fmt.Errorf("%q is not the state of a partition", state)
	}
	leader, err := strconv.ParseInt(found[1], 10, 32)
	if err != nil {
		return leadership{}, err
	}
	epoch, err := strconv.ParseInt(found[2], 10, 32)
	return leadership{leader, epoch}, err
}
