package mirror

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Short names of the causes; health.proto describes them.
const (
	causeNone            = quorumv1.MirrorCause_MIRROR_CAUSE_UNSPECIFIED
	causeFile            = quorumv1.MirrorCause_MIRROR_CAUSE_FILE
	causeWrongCluster    = quorumv1.MirrorCause_MIRROR_CAUSE_WRONG_CLUSTER
	causeSource          = quorumv1.MirrorCause_MIRROR_CAUSE_SOURCE
	causeDiverged        = quorumv1.MirrorCause_MIRROR_CAUSE_DIVERGED
	causeRecreated       = quorumv1.MirrorCause_MIRROR_CAUSE_RECREATED
	causeDeleted         = quorumv1.MirrorCause_MIRROR_CAUSE_DELETED
	causeBadBatch        = quorumv1.MirrorCause_MIRROR_CAUSE_BAD_BATCH
	causeDenied          = quorumv1.MirrorCause_MIRROR_CAUSE_DENIED
	causeNameTaken       = quorumv1.MirrorCause_MIRROR_CAUSE_NAME_TAKEN
	causeTopicRefused    = quorumv1.MirrorCause_MIRROR_CAUSE_TOPIC_REFUSED
	causeNoSpace         = quorumv1.MirrorCause_MIRROR_CAUSE_NO_SPACE
	causeLocal           = quorumv1.MirrorCause_MIRROR_CAUSE_LOCAL
	causeSkipped         = quorumv1.MirrorCause_MIRROR_CAUSE_SKIPPED
	causeOpenTransaction = quorumv1.MirrorCause_MIRROR_CAUSE_OPEN_TRANSACTION
	causeGroupOffsets    = quorumv1.MirrorCause_MIRROR_CAUSE_GROUP_OFFSETS
	causeBothSides       = quorumv1.MirrorCause_MIRROR_CAUSE_GROUP_ON_BOTH_SIDES
)

var (
	errDiverged  = errors.New("the source has lost or changed records that were copied")
	errRecreated = errors.New("the source's topic was deleted and created again")
	errDeleted   = errors.New("the source no longer has it")
	errOutdated  = errors.New("the last check of the partition is out of date")
	// errLocal marks an error of this cluster.
	errLocal = errors.New("in this cluster")
)

// problem is a reason why something is not copied. The zero value means that there is none.
type problem struct {
	cause quorumv1.MirrorCause
	// topic and group are empty if the problem concerns the whole mirror.
	topic, group string
	detail       string
	since        time.Time
}

// brief cuts a text that the source can make as long as a response. The result does not share its memory.
func brief(text string) string { return fmt.Sprintf("%.1000s", text) }

// problemOf classifies an error.
func problemOf(err error) problem {
	p := problem{cause: causeSource, detail: brief(err.Error())}
	for _, class := range []struct {
		err   error
		cause quorumv1.MirrorCause
	}{
		{source.ErrSettings, causeFile},
		{source.ErrWrongCluster, causeWrongCluster},
		{errDiverged, causeDiverged},
		{errRecreated, causeRecreated},
		{errDeleted, causeDeleted},
		{committed.ErrBadBatch, causeBadBatch},
		{partlog.ErrNonContiguous, causeBadBatch},
		{kerr.TopicAuthorizationFailed, causeDenied},
		{replica.ErrNoSpace, causeNoSpace},
		{errLocal, causeLocal},
	} {
		if errors.Is(err, class.err) {
			p.cause = class.cause
			break
		}
	}
	return p
}

// stops reports whether a partition with this problem needs an operator.
func (p problem) stops() bool { return p.cause >= causeDiverged && p.cause <= causeBadBatch }

// grace returns how long a problem must last to be reported. An election on either side causes brief errors, and a
// transaction is normally open for a moment.
func (p problem) grace() time.Duration {
	if p.cause == causeGroupOffsets {
		return 3 * DefaultGroupsInterval / 2 // the next round has failed too
	} else if p.cause == causeOpenTransaction {
		return 10 * time.Second
	} else if p.cause == causeSource || p.cause == causeLocal {
		return 3 * time.Second
	}
	return 0
}
