package controller

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// CreateMirror creates a mirror. The brokers then ask for its topics with [FollowTopics].
func CreateMirror(img *fsm.Image, env *Env, req *controllerv1.CreateMirrorRequest) Decision[*controllerv1.CreateMirrorResponse] {
	type decision = Decision[*controllerv1.CreateMirrorResponse]
	m, invalid := checkMirror(req.GetMirror())
	if _, exists := img.Mirror(m.Name); exists {
		invalid = refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_RESOURCE,
			"mirror %s already exists; change it with `skiff mirror alter %s`", m.Name, m.Name)
	}
	full := refuseFull("mirrors", len(slices.Collect(img.Mirrors()))+1, fsm.MaxMirrors)
	if refused := cmp.Or(refuseUnconfirmed(img), invalid, full); refused != nil {
		return decision{Refused: refused}
	}
	why := reason("mirror_created", "mirror %s of cluster %.60s was created", m.Name, m.SourceClusterID)
	return decision{Batches: env.batches(img, why, mirrorRecords(m)), Reply: &controllerv1.CreateMirrorResponse{}}
}

// checkMirror also parses the patterns, which the fold does not.
func checkMirror(r *metadatav1.Mirror) (fsm.Mirror, *Refusal) {
	m, err := fsm.MirrorFromRecord(r)
	if err == nil {
		_, err = m.Selector()
	}
	if err != nil {
		return m, refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	return m, nil
}

func findMirror(img *fsm.Image, name string) (fsm.Mirror, *Refusal) {
	m, ok := img.Mirror(name)
	if !ok {
		return m, refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"there is no mirror %.60q; `skiff mirror status` lists the mirrors", name)
	}
	return m, nil
}

func mirrorRecords(m fsm.Mirror) []*metadatav1.Record {
	return []*metadatav1.Record{{Kind: &metadatav1.Record_Mirror{Mirror: m.Record()}}}
}

func topicMirrorRecord(t fsm.TopicMirror) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_TopicMirror{TopicMirror: t.Record()}}
}

// AlterMirror changes the fields that the request has. Before a restore is confirmed, a mirror can change but cannot
// resume, because it would write to the logs and follow the source's deletions (I22).
func AlterMirror(img *fsm.Image, env *Env, req *controllerv1.AlterMirrorRequest) Decision[*controllerv1.AlterMirrorResponse] {
	type decision = Decision[*controllerv1.AlterMirrorResponse]
	was, unknown := findMirror(img, req.GetName())
	m, invalid := checkMirror(&metadatav1.Mirror{
		Name: was.Name, SourceClusterId: was.SourceClusterID, Topics: *cmp.Or(req.Topics, &was.Topics),
		ExcludeTopics: *cmp.Or(req.ExcludeTopics, &was.ExcludeTopics), Groups: *cmp.Or(req.Groups, &was.Groups),
		BytesPerSecond: *cmp.Or(req.BytesPerSecond, &was.BytesPerSecond), Paused: *cmp.Or(req.Paused, &was.Paused),
	})
	refused := cmp.Or(unknown, invalid)
	if !m.Paused {
		refused = cmp.Or(refuseUnconfirmed(img), refused)
	}
	if refused != nil {
		return decision{Refused: refused}
	}
	d := decision{Reply: &controllerv1.AlterMirrorResponse{Mirror: m.Record()}}
	why := reason("mirror_altered", "mirror %s was altered", m.Name)
	switch {
	case m == was:
		return d
	case m.Paused && !was.Paused:
		why = reason("mirror_paused", "mirror %s was paused", m.Name)
	case was.Paused && !m.Paused:
		why = reason("mirror_resumed", "mirror %s was resumed", m.Name)
	}
	d.Batches = env.batches(img, why, mirrorRecords(m))
	return d
}

// DeleteMirror deletes a mirror. It is refused while a topic follows, because that topic would become writable (I37).
func DeleteMirror(img *fsm.Image, env *Env, req *controllerv1.DeleteMirrorRequest) Decision[*controllerv1.DeleteMirrorResponse] {
	type decision = Decision[*controllerv1.DeleteMirrorResponse]
	m, unknown := findMirror(img, req.GetName())
	if refused := cmp.Or(refuseUnconfirmed(img), unknown); refused != nil {
		return decision{Refused: refused}
	}
	following, first := 0, ""
	for t := range img.TopicMirrors() {
		if t.Mirror == m.Name && !t.Promoted {
			following, first = following+1, cmp.Or(first, t.Topic)
		}
	}
	if following > 0 {
		return decision{Refused: refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"mirror %s still has %s, such as %s; keep them with `skiff mirror promote %s '.*'`, or run `skiff mirror alter %s --paused` and delete them",
			m.Name, counted(following, "topic"), first, m.Name, m.Name)}
	}
	record := &metadatav1.Record{Kind: &metadatav1.Record_RemoveMirror{RemoveMirror: &metadatav1.RemoveMirror{Name: m.Name}}}
	return decision{
		Batches: env.batches(img, reason("mirror_deleted", "mirror %s was deleted", m.Name), []*metadatav1.Record{record}),
		Reply:   &controllerv1.DeleteMirrorResponse{},
	}
}

// PromoteTopics makes mirrored topics ordinary ones. One invalid topic refuses the whole request. The caller has
// compared the topics with the source, so a topic that was copied again since then is invalid.
//
// Thousands of topics can need several batches. If a failover commits only the first, the client's retry completes them.
func PromoteTopics(img *fsm.Image, env *Env, req *controllerv1.PromoteTopicsRequest) Decision[*controllerv1.PromoteTopicsResponse] {
	type decision = Decision[*controllerv1.PromoteTopicsResponse]
	m, unknown := findMirror(img, req.GetMirror())
	if refused := cmp.Or(refuseUnconfirmed(img), unknown); refused != nil {
		return decision{Refused: refused}
	}
	var records []*metadatav1.Record
	seen := map[string]bool{}
	for _, known := range req.GetTopics() {
		switch t, _ := img.TopicMirror(known.GetName()); {
		case t.Mirror != m.Name:
			return decision{Refused: refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"topic %.249q does not follow mirror %s, so nothing was promoted; see `skiff mirror status %s`",
				known.GetName(), m.Name, m.Name)}
		case t.Promoted || seen[t.Topic]:
		case !bytes.Equal(t.TopicID.Bytes(), known.GetTopicId()):
			return decision{Refused: refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"topic %s was deleted and is being copied again, so nothing was promoted; repeat the command", t.Topic)}
		default:
			t.Promoted, seen[t.Topic] = true, true
			records = append(records, topicMirrorRecord(t))
		}
	}
	what := counted(len(records), "topic")
	why := reason("topics_promoted", "an operator promoted %s of mirror %s", what, m.Name)
	if req.GetSourceLost() {
		why = reason("topics_promoted_source_lost",
			"an operator promoted %s of mirror %s with --source-lost, so the source's last records may be missing",
			what, m.Name)
	}
	return decision{Batches: env.batches(img, why, records), Reply: &controllerv1.PromoteTopicsResponse{}}
}

// refuseMirrored refuses a client's change of something that a mirrored topic takes from its source.
func refuseMirrored(img *fsm.Image, topic, what string) *controllerv1.Error {
	t, ok := img.TopicMirror(topic)
	if !ok || t.Promoted {
		return nil
	}
	return itemError(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
		"topic %s follows mirror %s; change %.60s on the source, or run `skiff mirror promote %s %s` first",
		topic, t.Mirror, what, t.Mirror, topic)
}
