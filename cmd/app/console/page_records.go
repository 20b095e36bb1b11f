package console

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const (
	recordsPerPage = 50
	// A page reads for scanTime or up to scanBytes, and then offers to go on.
	scanTime, scanBytes = 3 * time.Second, 256 << 20
	// scannedPartitionsMax limits the fetches for a page, and the length of its cursor.
	scannedPartitionsMax = 200
	// listedBodyBytes and listedDecodedBytes limit the text and the decoded JSON of a key or value in a list.
	listedBodyBytes, listedDecodedBytes = 4 << 10, 64 << 10
	// openedMax is the number of matches up to which a search shows their details.
	openedMax = 3
	// hexPrefix marks a key that is typed as hex.
	hexPrefix = "hex:"
)

var listedCut = records.Cut{Bytes: 16 << 10, Headers: 20, HeaderBytes: 256}

// recordList is the page /topics/NAME/records.
type recordList struct {
	Topic string
	// The fields of the form.
	Key, Text, Partition, From, As string
	WithUncommitted                bool
	Choices                        []string
	// Then is the moment of ?at=. The page has nothing else then.
	Then string
	Err  error

	Page    *records.Page
	Records []shownRecord
	Open    bool
	Summary verdict
	// Failures has a sentence for each cause.
	Failures    []string
	First, Next string
	NextLabel   string
	Command     advice.Args
}

func (c *Console) recordsPage(r *request) (*view, error) {
	get := r.query.Get
	data := &recordList{
		Topic: r.name("topic"), Key: get("key"), Text: get("text"),
		Partition: get("partition"), From: strings.TrimSpace(get("from")), As: get("as"),
		WithUncommitted: get("uncommitted") != "",
	}
	v := &view{Title: "Records of " + data.Topic, Data: data, Still: true}
	if r.Past {
		data.Then, v.JSON = human.Time(r.Time), failureOf(errNoPast)
		return v, nil
	}
	style, err := c.styleOf(r, listedBodyBytes)
	if err != nil {
		return nil, err
	}
	q, err := data.query(get("cursor"), r.began)
	if err == nil {
		err = c.readTopic(r, func(ctx context.Context, topic *records.Topic) error { return c.browse(ctx, topic, &q, data) })
	}
	if known, ok := errors.AsType[statusError](err); ok && known.status == http.StatusBadRequest && !r.wantsJSON() {
		data.Err = err // beside the form, so that the reader can correct it
		return v, nil
	}
	if err != nil {
		return nil, err
	}
	for _, e := range data.Page.Records {
		data.Records = append(data.Records, style.record(e))
	}
	data.describe(r, q)
	v.JSON = data.Page
	return v, nil
}

func (c *Console) styleOf(r *request, bodyBytes int) (contentStyle, error) {
	as := r.query.Get("as")
	if as != "" && as != "text" && as != "hex" {
		return contentStyle{}, badRequest("use text or hex, or omit it", "cannot show records as %q", as)
	}
	return contentStyle{as: as, bodyBytes: bodyBytes, hasRegistry: c.cfg.Registry != nil}, nil
}

// query parses the form, except for the partitions.
func (d *recordList) query(cursor string, now time.Time) (records.Query, error) {
	q := records.Query{Text: []byte(d.Text), Isolation: records.ReadCommitted, Limit: recordsPerPage, Cut: listedCut, Bytes: scanBytes, Time: scanTime}
	if d.WithUncommitted {
		q.Isolation = records.ReadUncommitted
	}
	if digits, isHex := strings.CutPrefix(d.Key, hexPrefix); isHex {
		key, err := hex.DecodeString(strings.ReplaceAll(digits, " ", ""))
		if q.Key = append([]byte{}, key...); err != nil {
			return q, badRequest("write two digits for each byte, as in hex:00ff", "the key %q is not valid hex", d.Key)
		}
	} else if d.Key != "" {
		q.Key = []byte(d.Key)
	}
	if d.From != "" {
		at, err := records.ParsePosition(positionText(d.From, now), now)
		if q.From = &at; err != nil {
			return q, badRequest("use a time in UTC (14:05 or 2026-01-31 14:05:30), a duration (15m means 15 minutes ago), an offset, or start",
				"%q is not a time or an offset", d.From)
		}
	}
	if cursor != "" {
		if err := q.Cursor.UnmarshalText([]byte(cursor)); err != nil {
			return q, statusError{http.StatusBadRequest, err}
		}
	}
	return q, nil
}

// positionText converts the times that the console accepts to those of the command line.
func positionText(text string, now time.Time) string {
	if begin, _, ok := parseClockSpan(text, now); ok {
		return human.Time(begin)
	}
	moment, _ := parseMoment(text, now)
	return moment
}

// keyParameter returns the text that finds a key in the form.
func keyParameter(key []byte) string {
	text := string(key)
	if key == nil || text != "" && human.Printable(text) == text && !strings.HasPrefix(text, hexPrefix) {
		return text
	}
	return hexPrefix + hex.EncodeToString(key)
}

func (c *Console) browse(ctx context.Context, topic *records.Topic, q *records.Query, d *recordList) (err error) {
	count := topic.Partitions()
	for first := int32(0); first < count && count > scannedPartitionsMax; first += scannedPartitionsMax {
		d.Choices = append(d.Choices, fmt.Sprintf("%d-%d", first, min(first+scannedPartitionsMax, count)-1))
	}
	if d.Partition == "" && count > scannedPartitionsMax {
		if d.Partition = d.Choices[0]; q.Key != nil {
			d.Partition = d.Choices[topic.PartitionOf(q.Key)/scannedPartitionsMax]
		}
	}
	if q.Partitions, err = partitionRange(d.Partition, count); err != nil {
		return err
	}
	first := q.Partitions[0] / scannedPartitionsMax * scannedPartitionsMax
	for p := first; p < min(first+scannedPartitionsMax, count); p++ {
		d.Choices = append(d.Choices, fmt.Sprint(p))
	}
	if d.Page, err = topic.Browse(ctx, *q); err != nil {
		return err
	}
	for i := range d.Page.Records {
		d.Page.Records[i].Decode(ctx, c.cfg.Registry, listedDecodedBytes)
	}
	return nil
}

// partitionRange parses "3" or "200-399". The empty text means all partitions.
func partitionRange(text string, count int32) (partitions []int32, _ error) {
	left, right, _ := strings.Cut(cmp.Or(text, fmt.Sprint("0-", count-1)), "-")
	first, err := strconv.ParseInt(left, 10, 32)
	last, lastErr := strconv.ParseInt(cmp.Or(right, left), 10, 32)
	if err != nil || lastErr != nil || first > last || last >= int64(count) || last-first >= scannedPartitionsMax {
		return nil, badRequest(fmt.Sprintf("choose a partition from 0 to %d", count-1), "the topic has no partition %q", text)
	}
	for p := first; p <= last; p++ {
		partitions = append(partitions, int32(p))
	}
	return partitions, nil
}

// describe adds the sentences and the links to a page that was read.
func (d *recordList) describe(r *request, q records.Query) {
	searched := d.Key != "" || d.Text != ""
	d.Open, d.Summary = searched && len(d.Records) <= openedMax, d.summary(q, searched)
	if q.Cursor != nil {
		d.First = r.here("cursor", "")
	}
	if d.Page.Next != nil {
		d.Next, d.NextLabel = r.here("cursor", d.Page.Next), "Older"
	}
	if searched {
		d.NextLabel = "Search further"
	} else if q.From != nil {
		d.NextLabel = "Newer"
	}
	byCause := map[string][]string{}
	for _, p := range slices.Sorted(maps.Keys(d.Page.Failed)) {
		byCause[d.Page.Failed[p]] = append(byCause[d.Page.Failed[p]], fmt.Sprint(p))
	}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		d.Failures = append(d.Failures,
			fmt.Sprintf("Partition %s cannot be read: %s", strings.Join(byCause[cause], ", "), cause))
	}
	d.Command = advice.Args{"skiff", "topic", "consume", d.Topic}
	if _, err := strconv.Atoi(d.Partition); err == nil {
		d.Command = append(d.Command, "--partition", d.Partition)
	}
	if d.From != "" {
		d.Command = append(d.Command, "--from", positionText(d.From, r.began))
	} else if !searched {
		d.Command = append(d.Command, "--from", "-10")
	}
	if len(q.Key) > 0 && !slices.Contains(q.Key, 0) { // an argument cannot be empty or have a NUL
		d.Command = append(d.Command, "--key", string(q.Key))
	}
	if d.WithUncommitted {
		d.Command = append(d.Command, "--isolation", "read_uncommitted")
	}
	d.Command = append(d.Command, "-o", "json")
}

// summary says what the page has, and how far it has looked.
func (d *recordList) summary(q records.Query, searched bool) verdict {
	p, where, found := d.Page, "", 0
	for _, e := range p.Records {
		if e.Unreadable == "" {
			found++
		}
	}
	if d.Partition != "" {
		where = " in partition " + strings.Replace(d.Partition, "-", " to ", 1)
	}
	v := verdict{Tone: toneOK, Headline: plural(found, "record") + where + ", newest first."}
	v.Detail = "The next pages have " + plural(p.Unread, "older offset") + "."
	if q.From != nil {
		v.Headline, v.Detail = plural(found, "record")+where+
			", oldest first.", "The next pages have "+plural(p.Unread, "newer offset")+"."
	}
	if p.Unread == 0 {
		v.Detail = "There are no more."
	}
	if searched {
		v.Headline = plural(found, "matching record") + where + "."
		v.Detail = fmt.Sprintf("The search has covered %s of %s.", num(p.Offsets-p.Unread), plural(p.Offsets, "offset"))
	}
	switch {
	case found == 0 && searched && p.Unread > 0:
		v.Headline = "No match so far" + where + "."
	case found == 0 && searched && q.Cursor != nil:
		v.Headline = "No further match" + where + "."
	case found == 0 && searched:
		v.Headline = "No record" + where + " matches."
	case found == 0:
		v.Headline = "No records" + where + "."
	}
	if p.KeyPartition != nil && slices.Contains(q.Partitions, *p.KeyPartition) && len(q.Partitions) > 1 {
		v.Detail += fmt.Sprintf(" It began with partition %d, where Java's producer puts this key.", *p.KeyPartition)
	}
	if len(p.Failed) > 0 || found < len(p.Records) {
		v.Tone, v.Detail = toneWarn, v.Detail+" Some records could not be read."
	}
	return v
}
