package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// blockedMax is the number of partitions that the row of a transaction names.
const blockedMax = 4

// transactionPaces has the paces of the list of ids, and of the search for blocked partitions.
type transactionPaces struct{ ids, partitions pace }

// blockage is what the partitions say about transactions.
type blockage struct {
	Blocked part[map[string]txn.BlockedPartition] `json:"blocked_partitions"`
	Hanging part[[]txn.OpenTransaction]           `json:"hanging"`
	// Warnings are those of all parts of the page.
	Warnings []string `json:"warnings"`
}

// blockageOf searches for hanging transactions with the rights of the user, because that needs Read.
func (c *Console) blockageOf(r *request) (b blockage) {
	img, cluster := r.Image, r.User.Cluster
	blocked := fetch(r, "blocked", c.transactions.partitions.maxAge(), func(ctx context.Context) (inspect.Result[map[string]txn.BlockedPartition], error) {
		if img != nil {
			c.transactions.partitions.set(replicasIn(img))
		}
		return txn.BlockedPartitions(ctx, c.cluster, img)
	})()
	b.Blocked = part[map[string]txn.BlockedPartition]{Value: blocked.Value.Value, Err: blocked.Err}
	b.Hanging, b.Warnings = part[[]txn.OpenTransaction]{Value: []txn.OpenTransaction{}, Err: blocked.Err}, append([]string{}, blocked.Value.Warnings...)
	if partitions := b.Blocked.Value; len(partitions) > 0 {
		hanging := fetch(r, "hanging/"+r.User.Name, 3*measureAge(len(partitions)), func(ctx context.Context) (inspect.Result[[]txn.OpenTransaction], error) {
			return txn.HangingIn(ctx, cluster, img, partitions)
		})()
		b.Hanging.Value, b.Hanging.Err, b.Warnings = hanging.Value.Value, hanging.Err, append(b.Warnings,
			hanging.Value.Warnings...)
	}
	return b
}

type hangingRow struct {
	txn.OpenTransaction
	// Held is the number of offsets from its start to the end of the partition, or 0 if that is unknown.
	Held int64
}

// Command returns the command that ends it with the verb abort or commit.
func (h hangingRow) Command(verb string) string {
	return fmt.Sprintf("skiff txn %s %s --start-offset %d", verb, h.PartitionName(), h.StartOffset)
}

func (b blockage) hangingRows(list []txn.OpenTransaction) (rows []hangingRow) {
	for _, t := range list {
		rows = append(rows, hangingRow{t, max(b.Blocked.Value[t.PartitionName()].End-t.StartOffset, 0)})
	}
	return rows
}

type transactionRow struct {
	txn.Transaction
	Age time.Duration
	// Blocks has the first partitions. Stable and End are 0 in those that are not known to be blocked.
	Blocks []txn.BlockedPartition
	More   int
	// Held is the number of offsets behind an open transaction in all of its partitions.
	Held int64
}

// Long reports whether the transaction needs attention.
func (t transactionRow) Long() bool { return t.Age >= doctor.LongTransaction }

// rowOf returns a transaction that shows the partitions with the given names.
func (b blockage) rowOf(t txn.Transaction, shown []string) transactionRow {
	row := transactionRow{Transaction: t, Age: t.OpenFor(time.Now()), More: len(t.Partitions) - len(shown)}
	for _, name := range t.Partitions {
		row.Held += b.Blocked.Value[name].Held()
	}
	for _, name := range shown {
		p := b.Blocked.Value[name]
		p.Topic, p.Partition, _ = inspect.CutPartition(name)
		row.Blocks = append(row.Blocks, p)
	}
	return row
}

// openVerdict describes an open transaction, and what its coordinator will do.
func openVerdict(t transactionRow) verdict {
	v := verdictOf(doctor.OpenFinding(t.ProducerID, t.Age, t.Partitions))
	if t.State != "Ongoing" {
		v.Detail = "Its outcome is decided, and the coordinator is writing the markers."
	} else if left := t.Timeout() - t.Age; left > 0 {
		v.Detail = human.Sentences(v.Detail, "the coordinator aborts it in "+human.Duration(left))
	}
	return v
}

type transactionList struct {
	blockage
	Verdict                            verdict
	Err                                error
	Filter                             string
	HangingRows                        []hangingRow
	Open                               []transactionRow
	Others                             []txn.ListedTransaction
	HangingPager, OpenPager, RestPager pager
}

func (c *Console) transactionsPage(r *request) (*view, error) {
	img := r.Image
	wait := fetch(r, "", c.transactions.ids.maxAge(), func(ctx context.Context) (inspect.Result[txn.Survey], error) {
		s, err := txn.ReadSurvey(ctx, c.cluster, img)
		c.transactions.ids.set(groupItems*len(s.Value.Open) + len(s.Value.Others)/4)
		return s, err
	})
	p, got := &transactionList{blockage: c.blockageOf(r), Filter: r.filter()}, wait()
	survey := got.Value.Value
	p.Err, p.Warnings = got.Err, append(p.Warnings, got.Value.Warnings...)
	if r.wantsJSON() {
		return &view{JSON: struct {
			txn.Survey
			blockage
		}{survey, p.blockage}}, got.Err
	}
	p.Verdict = p.verdictOf(survey)
	open := slices.DeleteFunc(slices.Clone(survey.Open), func(t txn.Transaction) bool { return !matches(t.TransactionalID, p.Filter) })
	open, p.OpenPager = paginateBy(r, "open", open, rowsMax)
	for _, t := range open {
		p.Open = append(p.Open, p.rowOf(t, t.Partitions[:min(len(t.Partitions), blockedMax)]))
	}
	p.Others, p.RestPager = paginate(r, slices.DeleteFunc(slices.Clone(survey.Others), func(t txn.ListedTransaction) bool {
		return !matches(t.TransactionalID, p.Filter)
	}), rowsMax)
	p.HangingRows, p.HangingPager = paginateBy(r, "hanging", p.hangingRows(p.Hanging.Value), readersMax)
	return &view{Title: "Transactions", Data: p}, nil
}

func (p *transactionList) verdictOf(s txn.Survey) verdict {
	switch {
	case len(p.Hanging.Value) > 0:
		return verdictOf(doctor.HangingProblem(p.Hanging.Value))
	case len(s.Open) > 0 && p.rowOf(s.Open[0], nil).Long():
		return openVerdict(p.rowOf(s.Open[0], nil))
	case p.Err != nil || len(p.Warnings) > 0: // the page says what is unknown
		return verdict{}
	case len(s.Open) == 0:
		return verdict{Tone: toneOK, Headline: "No coordinator has an open transaction."}
	}
	return verdict{Tone: toneOK, Headline: "No transaction has been open for long."}
}

type transactionDetails struct {
	blockage
	transactionRow
	Missing      error
	Verdict      verdict
	Pager        pager
	HangingRows  []hangingRow
	HangingPager pager
	Readers      []readers
}

func (c *Console) transactionPage(r *request) (*view, error) {
	id, img := r.name("id"), r.Image
	wait, groups := fetch(r, id, 2*time.Second, func(ctx context.Context) (txn.Transaction, error) {
		found, err := txn.Describe(ctx, c.cluster, img, []string{id})
		if err != nil {
			return txn.Transaction{}, err
		}
		return found.Value[0], advice.ItemError(id, found.Value[0].Err)
	}), c.allGroups(r)
	p, got := &transactionDetails{blockage: c.blockageOf(r)}, wait()
	if errors.Is(got.Err, kerr.TransactionalIDNotFound) {
		return nil, notFound("the page Transactions lists the existing ones", "there is no transactional id %q", id)
	}
	if r.wantsJSON() {
		return &view{JSON: []txn.Transaction{got.Value}}, got.Err
	}
	var shown []string
	shown, p.Pager = paginate(r, got.Value.Partitions, rowsMax)
	p.transactionRow, p.Missing = p.rowOf(got.Value, shown), got.Err
	p.TransactionalID = id
	own := slices.DeleteFunc(slices.Clone(p.Hanging.Value), func(t txn.OpenTransaction) bool { return t.Owner == nil || t.Owner.TransactionalID != id })
	p.HangingRows, p.HangingPager = paginateBy(r, "hanging", p.hangingRows(own), readersMax)
	for i, b := range p.Blocks {
		if len(p.Readers) < blockedMax && (i == 0 || b.Topic != p.Blocks[i-1].Topic) && !isInternal(b.Topic) {
			p.Readers = append(p.Readers, readersOf(groups(), b.Topic))
		}
	}
	switch {
	case len(own) > 0:
		p.Verdict = verdictOf(doctor.HangingProblem(own))
	case p.IsOpen():
		p.Verdict = openVerdict(p.transactionRow)
	case p.State == "Blocked":
		p.Verdict = verdict{
			Tone: toneBad, Headline: "The coordinator blocks this id.",
			Detail: "Its last record is malformed, so its producer cannot start.", Command: advice.Args{"skiff", "doctor"},
		}
	default:
		p.Verdict = verdict{Tone: toneOK, Headline: "This id has no open transaction."}
	}
	return &view{Title: id, Data: p}, nil
}
