package wire

import "github.com/twmb/franz-go/pkg/kmsg"

// tagMirror is a private tagged field of Metadata, from version 9. In the request it asks for the mirrors, and on a
// topic of the response it has the mirror's name. Other clients do not ask, so they never have to skip it.
const tagMirror = 20010

// AskForMirrors makes a Skiff broker label the mirrored topics of the response. Apache Kafka ignores it.
func AskForMirrors(req *kmsg.MetadataRequest) *kmsg.MetadataRequest {
	req.UnknownTags.Set(tagMirror, []byte{1})
	return req
}

// AsksForMirrors reports whether AskForMirrors was called.
func AsksForMirrors(req *kmsg.MetadataRequest) bool { return mirrorTag(&req.UnknownTags) != "" }

// SetMirror labels a topic as one that follows a mirror.
func SetMirror(t *kmsg.MetadataResponseTopic, mirror string) {
	t.UnknownTags.Set(tagMirror, []byte(mirror))
}

// MirrorOf returns the mirror that a topic follows, or "".
func MirrorOf(t *kmsg.MetadataResponseTopic) string { return mirrorTag(&t.UnknownTags) }

func mirrorTag(tags *kmsg.Tags) (value string) {
	tags.Each(func(key uint32, b []byte) {
		if key == tagMirror {
			value = string(b)
		}
	})
	return value
}
