package brokers

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/cmd/app/cli/restore"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// strayReplica is one stray in the output of purge.
type strayReplica struct {
	Stray   string `json:"stray"`
	Topic   string `json:"topic"`
	Since   string `json:"since"`
	AgeMs   int64  `json:"age_ms"`
	Bytes   int64  `json:"bytes"`
	End     int64  `json:"log_end_offset"`
	Removed bool   `json:"removed"`
	// GivenUp marks a tail whose records may have been acknowledged.
	GivenUp bool `json:"given_up,omitempty"`
	// Damaged marks what a repair or a recovery has kept of a damaged log.
	Damaged bool `json:"damaged,omitempty"`
}

// purging holds the flags of `skiff broker purge`.
type purging struct {
	session          *session.Session
	dir, metadataDir string
	topic            string
	olderThan        time.Duration
	yes, force       bool
	givenUp, damaged bool
}

func brokerPurge(s *session.Session) *cobra.Command {
	p := &purging{session: s}
	cmd := &cobra.Command{
		Use:   "purge --data-dir DIR",
		Short: "List or delete a broker's stray replicas, to free disk space",
		Long: `List a broker's stray replicas. With --yes, delete them permanently.

A replica becomes a stray when its topic is deleted or it is moved to another broker. The broker
keeps it for log.stray.retention.ms, or until disk space is low. This command works directly on the
data directory; the broker may be running.

The records that a follower has truncated are kept in the same way, as files that end in .tail.
Those that may have been acknowledged end in .given-up.tail. Print them with skiff log dump. Only
--given-up deletes them, which also ends doctor's report of them.

What a repair or a recovery has kept of a damaged log may be the last good copy of some records.
It is deleted only with --damaged.

After a restore, strays may be the only copy of topics that are newer than the snapshot. Until the
restore is confirmed, deleting them requires --force.`,
		Example: "  skiff broker purge --data-dir /var/lib/skiff/b1\n  skiff broker purge --data-dir /var/lib/skiff/b1 --older-than 2h --yes",
		Args:    session.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return p.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVar(&p.dir, "data-dir", "", "the broker's data `DIRECTORY` (log.dirs)")
	flags.StringVar(&p.metadataDir, "metadata-dir", "",
		"`DIRECTORY` of the broker's metadata log, if it is not inside --data-dir")
	flags.StringVar(&p.topic, "topic", "", "select only the topic with this `NAME` or id")
	flags.DurationVar(&p.olderThan, "older-than", 0, "select only replicas that have been strays for at least this long")
	flags.BoolVar(&p.givenUp, "given-up", false, "select only the truncated records that may have been acknowledged")
	flags.BoolVar(&p.damaged, "damaged", false, "with --yes: also delete what was kept of damaged logs")
	flags.BoolVar(&p.yes, "yes", false, "delete the selected replicas permanently")
	flags.BoolVar(&p.force, "force", false, "delete even if a restore is not confirmed yet")
	return cmd
}

func (p *purging) run(cmd *cobra.Command) error {
	if p.dir == "" {
		return exit.Usage(cmd.CommandPath()+" --help", "--data-dir is required")
	}
	if _, err := os.Stat(filepath.Join(p.dir, stray.Dir)); err != nil {
		return exit.Failed("pass a directory from the broker's log.dirs", "%s is not a broker's data directory: %v",
			p.dir, err)
	}
	if p.yes && !p.force {
		if err := p.checkConfirmed(); err != nil {
			return err
		}
	}
	store, err := stray.Open(p.dir, nil)
	if err != nil {
		return exit.Failed("", "%v", err)
	}
	list, err := p.purge(store)
	if err != nil {
		return err
	}
	tails, err := p.purgeTails(store)
	if err != nil {
		return err
	}
	list = append(list, tails...)
	table := output.Rows{Head: []string{"stray", "topic", "since", "bytes", "removed"}, Below: []string{"stray"}}
	for _, r := range list {
		table.Add(r.Stray, r.Topic, r.Since, r.Bytes, r.Removed)
	}
	if err := output.Print(cmd.OutOrStdout(), p.session.Format, list, table); err != nil {
		return err
	}
	if !p.yes && len(list) > 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was removed; pass --yes to delete these replicas permanently")
	}
	if !p.givenUp && slices.ContainsFunc(tails, func(r strayReplica) bool { return r.GivenUp }) {
		fmt.Fprintln(cmd.ErrOrStderr(), "files that end in .given-up.tail may hold acknowledged records; print them with `skiff log dump FILE`, and delete them with --given-up --yes")
	}
	if slices.ContainsFunc(list, func(r strayReplica) bool { return r.Damaged && !r.Removed }) {
		fmt.Fprintln(cmd.ErrOrStderr(), "the files of damaged logs were kept, because they may be the last good copy of some records; check `skiff doctor` before you delete them with --damaged --yes")
	}
	return nil
}

// checkConfirmed returns an error if the broker's metadata comes from an unconfirmed restore (I22).
func (p *purging) checkConfirmed() error {
	dir := p.metadataDir
	if dir == "" {
		dir = filepath.Join(p.dir, "metadata")
	}
	img, _, err := metadata.ReadImage(dir)
	if err != nil {
		return exit.Failed(restore.FixForMetadata(err, "pass --metadata-dir, or skip the check with --force"),
			"cannot read the broker's metadata to check for an unconfirmed restore: %v", err)
	}
	if !img.Confirmed() {
		return exit.Failed("check `skiff topic undelete --list` and run `skiff quorum confirm` first, or pass --force",
			"the restore (lineage %s) is not confirmed: stray replicas may be the only copy of topics that are newer than the snapshot", img.Lineage().ID)
	}
	return nil
}

// selects reports whether --older-than and --topic match.
func (p *purging) selects(age time.Duration, topic, topicID string) bool {
	return age >= p.olderThan && (p.topic == "" || p.topic == topic || p.topic == topicID)
}

// purge returns the strays that match the flags. With --yes it also deletes them.
func (p *purging) purge(store *stray.Store) ([]strayReplica, error) {
	strays, err := store.List()
	if err != nil {
		return nil, exit.Failed("", "%v", err)
	}
	list := []strayReplica{}
	for _, st := range strays {
		age := time.Since(st.Counted)
		if p.givenUp || !p.selects(age, st.Topic.Name, st.ID.Topic.String()) {
			continue
		}
		r := strayReplica{Stray: st.String(), Topic: st.Topic.Name, Since: st.Since.UTC().Format(time.RFC3339), AgeMs: age.Milliseconds()}
		if s, err := store.Inspect(st.Name); err == nil {
			r.Bytes, r.End = s.SizeBytes, s.EndOffset
		}
		if r.Damaged = store.Damaged(st.Name); p.yes && (p.damaged || !r.Damaged) {
			if err := store.Remove(st.Name); err != nil {
				return nil, exit.Failed("check the disk and repeat the command", "%v", err)
			}
			r.Removed = true
		}
		list = append(list, r)
	}
	return list, nil
}

// purgeTails returns the tails that match the flags. With --yes it also deletes them. Records that were given up need
// --given-up, so that a purge to free space cannot delete their only copy.
func (p *purging) purgeTails(store *stray.Store) ([]strayReplica, error) {
	tails, err := store.Tails()
	if err != nil {
		return nil, exit.Failed("", "%v", err)
	}
	var list []strayReplica
	for _, t := range tails {
		age := time.Since(t.Counted)
		if p.givenUp && !t.GivenUp || !p.selects(age, t.Topic, t.ID.Topic.String()) {
			continue
		}
		r := strayReplica{
			Stray: filepath.Base(t.Path), Topic: t.Topic, Since: t.Since.UTC().Format(time.RFC3339), AgeMs: age.Milliseconds(),
			Bytes: t.Bytes, End: t.Last + 1, GivenUp: t.GivenUp, Damaged: t.LeaderEpoch == stray.CutByRecovery && !t.GivenUp,
		}
		if p.yes && p.givenUp == t.GivenUp && (p.damaged || !r.Damaged) {
			if err := store.RemoveTail(t); err != nil {
				return nil, exit.Failed("check the disk and repeat the command", "%v", err)
			}
			r.Removed = true
		}
		list = append(list, r)
	}
	return list, nil
}
