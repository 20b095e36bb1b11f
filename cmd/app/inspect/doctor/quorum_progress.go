package doctor

import (
	"context"
	"fmt"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/quorum/client"
)

// Progress is the state of the quorum, with how far the brokers have applied its log.
type Progress struct {
	Quorum
	// Sessions has one element for each registered broker. It is empty without an active controller.
	Sessions []Session `json:"brokers"`
}

// Session is what the active controller has received from a broker.
type Session struct {
	ID int32 `json:"id"`
	// HeardMs is the Unix time of the last heartbeat. It is 0 if this controller has had no heartbeat.
	HeardMs int64 `json:"last_heartbeat_ms"`
	// MetadataOffset is the last offset that the broker had applied then.
	MetadataOffset int64 `json:"metadata_offset"`
	// StaleMs is how long its heartbeats have shown outdated metadata.
	StaleMs int64 `json:"stale_ms"`
}

// Session returns the session of a broker, or nil if the controller has had no heartbeat from it.
func (p Progress) Session(id int32) *Session {
	for _, s := range p.Sessions {
		if s.ID == id && s.HeardMs > 0 {
			return &s
		}
	}
	return nil
}

// ReadProgress is like [ExamineQuorum], but waits only briefly for a node that hangs.
func ReadProgress(ctx context.Context, c *inspect.Cluster) (Progress, error) {
	status, err := diagnoseQuorum(ctx, c, min(inspect.HungAfter, c.Config().Timeout/5))
	p := Progress{Quorum: status, Sessions: []Session{}}
	known := status.Reference()
	if err != nil || known == nil || !known.Active {
		return p, err
	}
	resp, err := c.QuorumClient().QuorumObservers(ctx, known.Address)
	if err != nil {
		return p, fmt.Errorf("read the progress of the brokers from %s: %s", known.Name(), client.Reason(err))
	}
	for _, o := range resp.GetObservers() {
		s := Session{ID: o.GetBrokerId(), HeardMs: max(o.GetHeardMs(), 0), MetadataOffset: max(o.GetNextMetadataOffset()-1, -1)}
		if o.GetCaughtUpMs() > 0 {
			s.StaleMs = o.GetHeardMs() - o.GetCaughtUpMs()
		}
		p.Sessions = append(p.Sessions, s)
	}
	return p, nil
}
