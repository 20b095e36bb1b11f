// Package mirrors has `skiff mirror`. It only parses flags and formats what package migrate returns.
package mirrors

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
)

// tool is the session of the subcommands.
type tool struct {
	*session.Session
	sourceConfig string
}

// Command returns `skiff mirror`.
func Command() *cobra.Command {
	cmd := session.ParentCommand("mirror", "Copy the topics of another cluster, to move in or for disaster recovery")
	t := &tool{Session: session.New(cmd)}
	cmd.PersistentFlags().StringVar(&t.sourceConfig, "source-config", os.Getenv("SKIFF_SOURCE_CONFIG"),
		"`FILE` with Kafka's client keys for the source: bootstrap.servers, TLS and SASL (env SKIFF_SOURCE_CONFIG)")
	cmd.AddCommand(createCommand(t), alterCommand(t), deleteCommand(t))
	cmd.AddCommand(statusCommand(t), verifyCommand(t), promoteCommand(t))
	cmd.AddCommand(checkCommand(t), syncCommand(t))
	return cmd
}

// defaultTimeout makes a minute the default of --timeout.
func (t *tool) defaultTimeout(cmd *cobra.Command) {
	if !cmd.Flags().Changed("timeout") {
		t.Timeout = time.Minute
	}
}

// openSource connects to the source. The caller closes it.
func (t *tool) openSource(ctx context.Context) (*migrate.Source, error) {
	if t.sourceConfig == "" {
		return nil, exit.Usage("pass --source-config FILE, or set SKIFF_SOURCE_CONFIG",
			"this command needs the address of the source")
	}
	cfg := inspect.Config{Timeout: t.Timeout, Version: daemon.Version(), Dial: t.Dial}
	return migrate.OpenSource(ctx, t.sourceConfig, cfg)
}

// withCluster calls do with this cluster, within --timeout. src is nil unless needSource is true.
func (t *tool) withCluster(cmd *cobra.Command, needSource bool,
	do func(ctx context.Context, c *inspect.Cluster, src *migrate.Source) error,
) error {
	ctx, cancel := t.WithTimeout(cmd)
	defer cancel()
	if err := t.CheckRunning(); err != nil {
		return err
	}
	c, err := t.OpenWithQuorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	var src *migrate.Source
	if needSource {
		if src, err = t.openSource(ctx); err != nil {
			return err
		}
		defer src.Close()
	}
	return do(ctx, c, src)
}

// withMirror is like withCluster for an existing mirror. It prints the mirror's warnings afterwards.
func (t *tool) withMirror(
	cmd *cobra.Command, name string, needSource bool, do func(context.Context, *migrate.Mirror) error,
) error {
	return t.withCluster(cmd, needSource, func(ctx context.Context, c *inspect.Cluster, src *migrate.Source) error {
		m, err := migrate.Open(ctx, c, name, src)
		if err == nil {
			defer m.Close()
			err = do(ctx, m)
		}
		session.PrintWarnings(t.Stderr, m.Warnings)
		return err
	})
}
