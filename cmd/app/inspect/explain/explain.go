// Package explain describes why a partition or a broker is in its current state, and what would fix it. It does no I/O;
// `skiff explain` fetches the [Facts].
package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Explanation is the output for one partition, broker or topic.
type Explanation struct {
	// Subject is, for example, "orders-0" or "broker 2".
	Subject string `json:"subject"`
	// State is a one-line summary.
	State string `json:"state"`
	// Healthy is true if no problem was found.
	Healthy bool `json:"healthy"`
	// Because lists the causes, most important first.
	Because []string `json:"because"`
	// Needs lists the events or commands that would fix the problems.
	Needs []string `json:"needs"`
	// Findings are those of doctor that concern the subject. Because and Needs begin with the problems among them.
	Findings []*finding.Finding `json:"findings,omitempty"`
	// Story lists the related changes from the history, oldest first.
	Story []string `json:"story"`
	// MayElectPreferred is true if the preferred replica of a partition does not lead, and could.
	MayElectPreferred bool `json:"-"`
}

func (e *Explanation) because(format string, args ...any) {
	e.Healthy = false
	e.Because = append(e.Because, fmt.Sprintf(format, args...))
}

func (e *Explanation) needs(format string, args ...any) {
	if need := fmt.Sprintf(format, args...); need != "" && !slices.Contains(e.Needs, need) {
		e.Needs = append(e.Needs, need)
	}
}

// Facts is the input of an explanation.
type Facts struct {
	// Image is the metadata at the time to explain.
	Image *fsm.Image
	// Events is the subject's history up to Image, oldest first.
	Events []*quorumv1.HistoryEvent
	// Fencings is the history of broker registrations up to Image, oldest first.
	Fencings []*quorumv1.HistoryEvent
	// Live is what the active controller holds in memory about the subject. It is nil for a moment in the past, or if no
	// controller is active.
	Live *controllerv1.DiagnoseResponse
	// Findings are those of doctor, problems first. There are none for a moment in the past.
	Findings []*finding.Finding
}

// Prepend puts findings before the other causes. Notes leave the subject healthy.
func (e *Explanation) Prepend(list []*finding.Finding) {
	e.Findings = slices.Concat(list, e.Findings)
	for _, f := range slices.Backward(list) {
		if f.IsProblem() {
			e.Healthy, e.Because, e.Needs = false, slices.Insert(e.Because, 0, f.Cause), slices.Insert(e.Needs, 0, f.Fix)
		}
	}
}

// formatEvent describes one change of an event in one line.
func formatEvent(e *quorumv1.HistoryEvent, change *quorumv1.HistoryChange) string {
	line := fmt.Sprintf("%s at %d, controller epoch %d: %s",
		formatTime(e.GetTimeMs()), e.GetMetadataOffset(), e.GetControllerEpoch(), change.GetText())
	if why := Reason(e); why != "" {
		line += ", because " + why
	}
	return line
}

// Reason returns the controller's reason for an event. Without one, it names the request.
func Reason(e *quorumv1.HistoryEvent) string {
	if text := e.GetReason().GetText(); text != "" {
		return text
	}
	c := e.GetCause()
	switch {
	case c.GetRequestKind() == "":
		return ""
	case c.GetPrincipal() != "" && c.GetClientAddress() != "":
		return fmt.Sprintf("%s sent %s from %s", c.GetPrincipal(), c.GetRequestKind(), c.GetClientAddress())
	case c.GetPrincipal() != "":
		return fmt.Sprintf("%s sent %s", c.GetPrincipal(), c.GetRequestKind())
	}
	return "of a request " + c.GetRequestKind()
}

func formatTime(ms int64) string { return human.Time(time.UnixMilli(ms)) }

// story formats the changes that affect one subject.
func story(events []*quorumv1.HistoryEvent, kind, subject string) []string {
	lines := []string{}
	for _, e := range events {
		for _, c := range e.GetChanges() {
			if c.GetKind() == kind && c.GetSubject() == subject {
				lines = append(lines, formatEvent(e, c))
			}
		}
	}
	return lines
}

// Topic formats the changes of a topic itself, such as its creation and deletion.
func Topic(events []*quorumv1.HistoryEvent, name string) []string {
	return story(events, "topic", name)
}
