package mirrors

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pattern"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// patternFlag joins the regular expressions of a repeated flag into one. The value "none" matches nothing.
type patternFlag struct {
	text  string
	given bool
}

func (p *patternFlag) String() string { return p.text }
func (p *patternFlag) Type() string   { return "RE" }

func (p *patternFlag) Set(text string) error {
	if !p.given {
		p.text, p.given = "", true
	}
	switch {
	case text == "none":
	case p.text == "":
		p.text = text
	default:
		p.text = "(?:" + p.text + ")|" + text // the group ends a flag such as (?i)
	}
	return pattern.Check(text)
}

// rateFlag is a number of bytes with an optional unit.
type rateFlag int64

func (r *rateFlag) String() string { return strconv.FormatInt(int64(*r), 10) }
func (r *rateFlag) Type() string   { return "BYTES" }

func (r *rateFlag) Set(text string) error {
	digits := strings.TrimRight(text, "KMGiB")
	unit := map[string]int64{"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}[text[len(digits):]]
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || unit == 0 || n < 0 || n > math.MaxInt64/unit {
		return errors.New("want a whole number of bytes, KiB, MiB or GiB, such as 100MiB")
	}
	*r = rateFlag(n * unit)
	return nil
}

// settings holds the flags of create and alter.
type settings struct {
	topics, excluded, groups patternFlag
	rate                     rateFlag
	force, dryRun            bool
}

func (s *settings) addFlags(cmd *cobra.Command) *cobra.Command {
	flags := cmd.Flags()
	flags.Var(&s.topics, "topics", "copy the topics whose whole name matches this regular expression; can be repeated")
	flags.Var(&s.excluded, "exclude-topics",
		"leave out the topics that match this regular expression, or none; can be repeated")
	flags.Var(&s.groups,
		"groups", "copy the offsets of the groups that match this regular expression, or none; can be repeated")
	flags.Var(&s.rate, "rate", "limit what each broker copies in a second, such as 100MiB; 0 means no limit")
	flags.BoolVar(&s.force, "force", false,
		"copy even if the topics would fill the disks above 80 %, or lack the source's ACLs")
	return session.DryRunFlag(cmd, &s.dryRun)
}

// response is the part that the responses about one mirror share.
type response interface {
	GetError() *controllerv1.Error
	GetDryRun() *controllerv1.DryRun
}

// change sends a request about one mirror, and prints the outcome. kind is the name of the request.
func (t *tool) change(cmd *cobra.Command, kind string, dryRun bool,
	send func(context.Context, *client.Client, *controllerv1.RequestContext) (response, error),
) error {
	return t.Mutate(cmd, dryRun, session.Mutation{
		Verb: cmd.Name() + " mirror",
		Send: func(ctx context.Context, c *client.Client, _ bool) (session.Outcome, error) {
			resp, err := send(ctx, c, session.RequestContext(kind))
			item := session.Item(cmd.Flags().Arg(0), resp.GetError())
			return session.Outcome{Items: []session.ItemOutcome{item}, DryRun: resp.GetDryRun()}, err
		},
	})
}

func createCommand(t *tool) *cobra.Command {
	s := settings{groups: patternFlag{text: ".*"}}
	return s.addFlags(&cobra.Command{
		Use: "create NAME --topics RE", Short: "Start to copy topics from another cluster", Args: session.OneArg,
		Long: `Start to copy topics from another cluster, at the same offsets. They are read-only here until they are
promoted. New topics, partitions, configs and group offsets follow by themselves.

Each broker needs the file NAME.properties in its mirror.config.dir, with the same keys as
--source-config. The command exits with 10 if a broker cannot reach the source with it.`,
		Example: "  skiff mirror create old --topics '.*' --rate 100MiB --source-config old.properties",
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.topics.text == "" {
				return exit.Usage("pass --topics '.*' to copy all topics", "missing --topics")
			}
			t.defaultTimeout(cmd)
			return t.withCluster(cmd, true, func(ctx context.Context, c *inspect.Cluster, src *migrate.Source) error {
				return t.create(ctx, cmd, &s, &migrate.Mirror{Cluster: c, Source: src, Mirror: fsm.Mirror{
					Name: args[0], SourceClusterID: src.ClusterID, Topics: s.topics.text, ExcludeTopics: s.excluded.text,
					Groups: s.groups.text, BytesPerSecond: int64(s.rate),
				}})
			})
		},
	})
}

func (t *tool) create(ctx context.Context, cmd *cobra.Command, s *settings, m *migrate.Mirror) error {
	defer func() { session.PrintWarnings(t.Stderr, m.Warnings) }()
	if err := m.CheckNewTopics(ctx, s.force); err != nil {
		return err
	}
	err := t.change(cmd, "CreateMirror", s.dryRun,
		func(ctx context.Context, c *client.Client, rc *controllerv1.RequestContext) (response, error) {
			return c.CreateMirror(ctx,
				&controllerv1.CreateMirrorRequest{Context: rc, Mirror: m.Record(), ValidateOnly: s.dryRun})
		})
	if err != nil || s.dryRun {
		return err
	}
	problems, err := m.FirstProblems(cmd.Context())
	if len(problems) > 0 && problems[0].Topic == "" && !problems[0].Note {
		return unhealthy(problems[0].Fix, "the mirror was created, but cannot copy yet: "+problems[0].Text)
	}
	return err
}

// checkPatterns makes the checks of create for the topics that new patterns add.
func (t *tool) checkPatterns(cmd *cobra.Command, req *controllerv1.AlterMirrorRequest, force bool) error {
	if req.Topics == nil && req.ExcludeTopics == nil {
		return nil
	} else if t.sourceConfig == "" {
		session.PrintWarnings(cmd.ErrOrStderr(),
			[]string{"without --source-config, the size and the ACLs of new topics are not checked"})
		return nil
	}
	return t.withMirror(cmd, req.GetName(), true, func(ctx context.Context, m *migrate.Mirror) error {
		m.Topics, m.ExcludeTopics = *cmp.Or(req.Topics, &m.Topics), *cmp.Or(req.ExcludeTopics, &m.ExcludeTopics)
		return m.CheckNewTopics(ctx, force)
	})
}

func alterCommand(t *tool) *cobra.Command {
	var s settings
	var paused bool
	cmd := &cobra.Command{
		Use: "alter NAME", Short: "Change the patterns or the rate of a mirror, or pause it", Args: session.OneArg,
		Long: `Change the patterns or the rate of a mirror, or pause it. A flag replaces the old value.

The patterns for topics select the topics to create from now on. A topic that is mirrored already
keeps following until it is promoted or deleted.`,
		Example: "  skiff mirror alter old --rate 20MiB\n  skiff mirror alter old --paused=false",
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &controllerv1.AlterMirrorRequest{
				Name: args[0], ValidateOnly: s.dryRun, Topics: ifGiven(cmd, "topics", s.topics.text),
				ExcludeTopics: ifGiven(cmd, "exclude-topics", s.excluded.text), Groups: ifGiven(cmd, "groups", s.groups.text),
				BytesPerSecond: ifGiven(cmd, "rate", int64(s.rate)), Paused: ifGiven(cmd, "paused", paused),
			}
			if !s.topics.given && !s.excluded.given && !s.groups.given && req.BytesPerSecond == nil && req.Paused == nil {
				return exit.Usage("pass --topics, --exclude-topics, --groups, --rate or --paused", "there is nothing to change")
			}
			if err := t.checkPatterns(cmd, req, s.force); err != nil {
				return err
			}
			return t.change(cmd, "AlterMirror", s.dryRun,
				func(ctx context.Context, c *client.Client, rc *controllerv1.RequestContext) (response, error) {
					req.Context = rc
					return c.AlterMirror(ctx, req)
				})
		},
	}
	cmd.Flags().BoolVar(&paused, "paused", false, "stop all copying; --paused=false resumes it")
	return s.addFlags(cmd)
}

// ifGiven returns nil unless the command line has a flag.
func ifGiven[T any](cmd *cobra.Command, flag string, value T) *T {
	if cmd.Flags().Changed(flag) {
		return &value
	}
	return nil
}

func deleteCommand(t *tool) *cobra.Command {
	var dryRun bool
	return session.DryRunFlag(&cobra.Command{
		Use: "delete NAME", Short: "Delete a mirror whose topics are all promoted or deleted", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return t.change(cmd, "DeleteMirror", dryRun,
				func(ctx context.Context, c *client.Client, rc *controllerv1.RequestContext) (response, error) {
					return c.DeleteMirror(ctx, &controllerv1.DeleteMirrorRequest{Context: rc, Name: args[0], ValidateOnly: dryRun})
				})
		},
	}, &dryRun)
}
