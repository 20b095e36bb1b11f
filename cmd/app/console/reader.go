package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/internal/exit"
)

// A reader can hold a record batch of records.BatchBytesMax twice, and a download holds its record until the browser
// has received it. So these two limits bound the memory for records.
const recordReadsMax, downloadsMax = 2, 1

// slots limits concurrent work. It has one element for each holder.
type slots chan struct{}

// take waits for a slot. The caller must call release, unless take fails.
func (s slots) take(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return exit.Failed("try again, or use `skiff topic consume NAME`",
			"the console is busy with other requests for records")
	}
}

func (s slots) release() { <-s }

// readTopic calls read with the topic of a request. It has the rights of the request's user, and caches nothing.
func (c *Console) readTopic(r *request, read func(context.Context, *records.Topic) error) error {
	if err := c.recordReads.take(r.Context()); err != nil {
		return err
	}
	defer c.recordReads.release()
	_, err := r.User.Cluster.WithAdminAt(r.Context(), r.Image, func(ctx context.Context, admin *inspect.Admin) error {
		topic, err := records.Open(ctx, admin, r.name("topic"))
		if err != nil {
			return err
		}
		return read(ctx, topic)
	})
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return statusError{http.StatusForbidden, exit.Failed("a super user can allow it with `skiff acl add --allow-principal User:NAME --operation read --topic NAME`",
			"%s may not read the records of %s", cmp.Or(r.User.Name, "the console"), r.name("topic"))}
	case errors.Is(err, kerr.UnknownTopicOrPartition),
		errors.Is(err, kerr.InvalidTopicException), errors.Is(err, records.ErrNoRecord):
		return statusError{http.StatusNotFound, err}
	case errors.Is(err, kerr.OffsetOutOfRange):
		return statusError{http.StatusBadRequest, err}
	}
	return err
}
