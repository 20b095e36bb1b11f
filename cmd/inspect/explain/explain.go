// Package explain describes why a partition or a broker is in its current state, and what would fix it. It does no I/O;
// `skiff explain` fetches the [Facts].
package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/human"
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
	e.Needs = append(e.Needs, fmt.Sprintf(format, args...))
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
	// Faults is empty whenever Live would be nil.
	Faults []Fault
}

// Fault is a cause that `skiff doctor` reports, and that the metadata does not show.
type Fault struct {
	Cause, Fix string
	// Broker has the fault. If it is in the link to another broker, that is Leader; otherwise Leader is -1.
	Broker, Leader int32
}

// faults adds the faults that match, each cause once.
func (e *Explanation) faults(f Facts, match func(Fault) bool) {
	for _, fault := range f.Faults {
		if match(fault) && !slices.Contains(e.Because, fault.Cause) {
			e.because("%s", fault.Cause)
			e.needs("%s", fault.Fix)
		}
	}
}

// formatEvent describes one change of an event in one line.
func formatEvent(e *quorumv1.HistoryEvent, change *quorumv1.HistoryChange) string {
	line := fmt.Sprintf("%s at %d, controller epoch %d: %s", formatTime(e.GetTimeMs()), e.GetMetadataOffset(), e.GetControllerEpoch(), change.GetText())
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
