package console

import (
	"context"
	"fmt"
	"math"
	"mime"
	"net/http"
	"strconv"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
)

// recordBodyBytes and recordDecodedBytes limit the text and the decoded JSON of a key or value on the page of a record.
const recordBodyBytes, recordDecodedBytes = 128 << 10, 1 << 20

var recordCut = records.Cut{Bytes: 256 << 10, Headers: 100, HeaderBytes: 4 << 10}

// oneRecord is the page /topics/NAME/records/PARTITION/OFFSET.
type oneRecord struct {
	shownRecord
	Committed bool
	As        string
	Commands  []command
}

func (c *Console) recordPage(r *request) (*view, error) {
	if r.Past {
		return &view{Title: "Record", template: "record_past", Data: errNoPast, JSON: failureOf(errNoPast), Still: true}, nil
	}
	style, err := c.styleOf(r, recordBodyBytes)
	if err != nil {
		return nil, err
	}
	data := oneRecord{As: style.as}
	err = c.readRecord(r, recordCut, func(ctx context.Context, e records.Excerpt, committed bool) {
		e.Decode(ctx, c.cfg.Registry, recordDecodedBytes)
		data.shownRecord, data.Committed = style.record(e), committed
	})
	if err != nil {
		return nil, err
	}
	read := fmt.Sprintf("skiff topic consume %s --partition %d --from %d -n 1",
		shell(data.Topic), data.Partition, data.Offset)
	if !data.Committed {
		read += " --isolation read_uncommitted"
	}
	data.Commands = []command{{"Print this record", read + " -o json"}, {"Save its value", read + " --format raw > value"}}
	return &view{Title: fmt.Sprintf("%s-%d at offset %d",
		data.Topic, data.Partition, data.Offset), Data: data, JSON: data.Excerpt, Still: true}, nil
}

// readRecord calls use with the record that the path names.
func (c *Console) readRecord(r *request, cut records.Cut, use func(ctx context.Context, e records.Excerpt, committed bool)) error {
	partition, err := r.number("partition")
	if err != nil {
		return err
	}
	offset, err := strconv.ParseInt(r.name("offset"), 10, 64)
	if err != nil {
		return notFound("use a number such as 1200", "%q is not a valid offset", r.name("offset"))
	}
	return c.readTopic(r, func(ctx context.Context, topic *records.Topic) error {
		e, committed, err := topic.Lookup(ctx, partition, offset, cut)
		if err == nil {
			use(ctx, e, committed)
		}
		return err
	})
}

// serveDownload sends the key or the value of a record. A producer chooses these bytes, so a browser must never show
// or run them: they would have the origin of the console.
func (c *Console) serveDownload(w http.ResponseWriter, plain *http.Request) {
	ctx, cancel := context.WithTimeout(plain.Context(), c.cfg.Timeout)
	defer cancel()
	r := c.newRequest(plain.WithContext(ctx))
	r.query.Del("at")
	_ = c.findMoment(r) // records need only the brokers
	part := r.name("part")
	var found records.Excerpt
	err := c.downloads.take(ctx)
	if err == nil {
		defer c.downloads.release()
		err = c.readRecord(r, records.Cut{Bytes: math.MaxInt},
			func(_ context.Context, e records.Excerpt, _ bool) { found = e })
	}
	data := map[string][]byte{"key": found.Key, "value": found.Value}[part]
	if err == nil && data == nil {
		err = notFound("a download is the key or the value, unless that is null", "the record has no %s", part)
	}
	if err != nil {
		c.renderError(w, r, page{nav: "Topics"}, err)
		return
	}
	name := fmt.Sprintf("%s-%d-%d.%s.bin", found.Topic, found.Partition, found.Offset, part)
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	w.Header().Set("Content-Security-Policy", "default-src 'none'; sandbox")
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	write(w, http.StatusOK, "application/octet-stream", data)
}
