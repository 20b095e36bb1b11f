package access

import (
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// These limits keep a client from filling the disk or the memory with denied requests (I20).
const (
	// auditWindow is the time in which repetitions of an event are only counted.
	auditWindow = time.Minute
	// auditEventsMax bounds the different events that are logged in one window.
	auditEventsMax = 1000
	// auditPrincipalEventsMax is one principal's part of auditEventsMax, so that its flood cannot hide other principals.
	auditPrincipalEventsMax = 100
	// auditNameBytesMax shortens names. Every valid topic name fits, but a group id can have 32 KiB.
	auditNameBytesMax = 256
)

// The values of [Event.Reason]. Operators search the audit log for them, so brokers and quorum nodes use the same ones.
const (
	ReasonSuperUser    = "super_user"
	ReasonNotSuperUser = "not_a_super_user"
	ReasonNode         = "node_identity"
	ReasonWrongNode    = "wrong_node_identity"
	ReasonAllowACL     = "allow_acl"
	ReasonDenyACL      = "deny_acl"
	ReasonNoMatch      = "no_matching_acl"
	ReasonNoACL        = "resource_has_no_acl"
	ReasonNotLoaded    = "acls_unavailable"
)

// Event is one result of authorization.
type Event struct {
	Client authorizer.Client
	// Request is the name of the Kafka API or the gRPC method.
	Request string
	// Operation and Resource are zero if no ACL could allow the request, for example if it needs a node's certificate.
	Operation authorizer.Operation
	Resource  authorizer.Resource
	// Reason explains the result, for example "deny_acl".
	Reason string
	// NotEnforced marks a denied operation that was performed anyway; see Settings.AuditOnly.
	NotEnforced bool
}

// Audit writes denials at level INFO and grants at level DEBUG, as Kafka does. It is safe for concurrent use.
//
// An event is logged when it first occurs. Its repetitions within a minute are counted, and logged as one line with the
// field "repeated" when the next event after that minute arrives.
type Audit struct {
	denied, allowed auditStream
}

// NewAudit returns an audit log that writes to the sub-logger "audit".
func NewAudit(logger hclog.Logger) *Audit {
	logger = logger.Named("audit")
	return &Audit{
		denied:  auditStream{logger: logger, level: hclog.Info, message: "access denied"},
		allowed: auditStream{logger: logger, level: hclog.Debug, message: "access allowed"},
	}
}

// Denied logs a denial.
func (a *Audit) Denied(e Event) { a.denied.log(e) }

// Allowed logs a grant. It costs almost nothing unless the level is DEBUG.
func (a *Audit) Allowed(e Event) {
	if a.allowed.logger.IsDebug() {
		a.allowed.log(e)
	}
}

// auditStream logs either denials or grants. Each has its own limits, so grants never displace denials.
type auditStream struct {
	logger  hclog.Logger
	level   hclog.Level
	message string

	mu     sync.Mutex
	window eventCounts // guarded by mu
}

// eventCounts holds the events of one auditWindow.
type eventCounts struct {
	end         time.Time
	repeated    map[Event]*int
	byPrincipal map[string]int
	// dropped counts the events above the limits.
	dropped int
}

func (s *auditStream) log(e Event) {
	e.Client.Principal, e.Resource.Name = shorten(e.Client.Principal), shorten(e.Resource.Name)
	var ended eventCounts
	s.mu.Lock()
	if now := time.Now(); !now.Before(s.window.end) {
		ended = s.window
		s.window = eventCounts{end: now.Add(auditWindow), repeated: map[Event]*int{}, byPrincipal: map[string]int{}}
	}
	first := s.window.add(e)
	s.mu.Unlock()

	for old, n := range ended.repeated {
		if *n > 0 {
			s.logger.Log(s.level, s.message, append(old.fields(), "repeated", *n)...)
		}
	}
	if ended.dropped > 0 {
		s.logger.Log(s.level, "audit events dropped above the rate limit", "count", ended.dropped)
	}
	if first {
		s.logger.Log(s.level, s.message, e.fields()...)
	}
}

// add counts an event, and reports whether it should be logged now.
func (w *eventCounts) add(e Event) bool {
	if n := w.repeated[e]; n != nil {
		*n++
		return false
	}
	if len(w.repeated) >= auditEventsMax || w.byPrincipal[e.Client.Principal] >= auditPrincipalEventsMax {
		w.dropped++
		return false
	}
	// Copy the names, because a substring would keep the whole original in memory.
	e.Client.Principal, e.Resource.Name = strings.Clone(e.Client.Principal), strings.Clone(e.Resource.Name)
	w.repeated[e] = new(int)
	w.byPrincipal[e.Client.Principal]++
	return true
}

func shorten(name string) string { return name[:min(len(name), auditNameBytesMax)] }

// fields returns the event's log fields. It quotes the names that a client chooses, so that they cannot add lines to
// the log.
func (e Event) fields() []any {
	fields := []any{"principal", hclog.Quote(e.Client.Principal), "host", e.Client.Address.String(), "request", e.Request}
	if e.Operation != 0 {
		fields = append(fields, "operation", e.Operation.String(), "resource", hclog.Quote(e.Resource.String()))
	}
	fields = append(fields, "reason", e.Reason)
	if e.NotEnforced {
		fields = append(fields, "enforced", false)
	}
	return fields
}
