package diagnose

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/bundle"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// bundleTimeout is the default --timeout. Each part gets a third, which is the default of other commands.
	bundleTimeout = 30 * time.Second
	// adminTokenBytesMax is the admin port's limit for all headers.
	adminTokenBytesMax = 16 << 10
)

const bundleHelp = `Collect the state of a cluster into one .tar.gz file, for a bug report. Only you can read the file.

It has the data of doctor, quorum status, broker list, topic describe, group describe, txn list,
reassign list and history. From each node's admin port it has the status, the configuration, the
metrics and two profiles. It has no passwords, keys, tokens, records or logs. It does have the names
of topics, groups, users and hosts.

The command works on a broken cluster. It lists what it could not get and why, and ends within
--timeout (here 30s by default).

Without --admin, it tries the ports 9644 and 9645 on the host of each node. They listen on loopback
by default; see admin.listeners. The default FILE is skiff-bundle-TIME.tar.gz; - is standard output.`

// bundling holds the flags of `skiff debug bundle`.
type bundling struct {
	session   *session.Session
	admins    []string
	tokenFile string
	overwrite bool
}

// DebugCommand returns `skiff debug`.
func DebugCommand() *cobra.Command {
	cmd := session.ParentCommand("debug", "Collect the state of a cluster for a bug report")
	cmd.AddCommand(debugBundle(session.New(cmd)))
	return cmd
}

func debugBundle(s *session.Session) *cobra.Command {
	b := &bundling{session: s}
	cmd := &cobra.Command{
		Use:   "bundle [FILE|-]",
		Short: "Save status, metrics, configuration and history of all nodes in one file, without secrets", Long: bundleHelp,
		Example: "  skiff debug bundle\n  skiff debug bundle outage.tar.gz --admin c1:9644,b1:9645 --admin-token-file admin.token",
		Args:    session.OptionalArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("timeout") {
				s.Timeout = bundleTimeout
			}
			path := time.Now().UTC().Format("skiff-bundle-20060102T150405Z") + ".tar.gz"
			if len(args) > 0 {
				path = args[0]
			}
			return b.run(cmd, path)
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&b.admins, "admin", nil,
		"admin addresses of the nodes, as `host:port,...`; write http://host:port to send the token without TLS")
	flags.StringVar(&b.tokenFile, "admin-token-file", "", "`FILE` with the admin.token of the nodes")
	flags.BoolVar(&b.overwrite, "overwrite", false, "replace FILE if it exists")
	return cmd
}

func (b *bundling) run(cmd *cobra.Command, path string) error {
	save, err := b.destination(path, cmd.OutOrStdout())
	if err != nil {
		return err
	}
	data, manifest, err := b.collect(cmd.Context(), output.ProgressOf(cmd.ErrOrStderr()))
	if err != nil {
		return err
	}
	if len(manifest.Files) == 0 {
		i := slices.IndexFunc(manifest.Missing, func(m bundle.Missing) bool { return m.Name == "brokers.json" })
		return exit.Failed("check the addresses and --command-config; no file was written",
			"nothing could be collected: %s", manifest.Missing[max(i, 0)].Reason)
	}
	if err := save(data); err != nil {
		return exit.Failed("choose another file name", "cannot write the bundle: %v", err)
	}
	report := cmd.OutOrStdout()
	if path == session.StandardOutput {
		report = cmd.ErrOrStderr()
	}
	value := struct {
		File  string `json:"file"`
		Bytes int    `json:"bytes"`
		bundle.Manifest
	}{path, len(data), manifest}
	return output.Print(report, b.session.Format, value, bundleTable(path, len(data), manifest))
}

// destination checks the path before the collection starts, and returns the function that writes the bundle.
func (b *bundling) destination(path string, stdout io.Writer) (save func([]byte) error, _ error) {
	if path == session.StandardOutput {
		if _, terminal := output.Terminal(stdout); terminal {
			return nil, exit.Usage("redirect the output, or pass a file name", "standard output is a terminal")
		}
		return func(data []byte) error { _, err := stdout.Write(data); return err }, nil
	}
	target, err := output.Target(path)
	if _, statErr := os.Lstat(path); err == nil && statErr == nil && !b.overwrite {
		err = exit.Usage("choose another name, or pass --overwrite", "%s already exists", path)
	}
	return func(data []byte) error { return disk.WriteFileAtomic(target, data, 0o600) }, err
}

func (b *bundling) collect(ctx context.Context, progress *output.Progress) (data []byte, m bundle.Manifest, err error) {
	defer progress.Clear()
	o := bundle.Options{Admins: b.admins, Progress: func(done, total int) {
		progress.Update(output.Task{Name: "collecting", Done: int64(done), Total: int64(total), Unit: "parts"})
	}}
	if err := b.session.NeedQuorum(ctx); err != nil {
		fmt.Fprintln(progress, "warning:", err)
	}
	if o.Cluster, err = b.session.ClusterConfig(); err != nil {
		return nil, m, err
	}
	if b.tokenFile != "" {
		token, err := disk.ReadFile(b.tokenFile, adminTokenBytesMax)
		if err != nil {
			return nil, m, exit.Usage("pass the file of admin.token.file", "--admin-token-file: %v", err)
		}
		o.AdminToken = strings.TrimSpace(string(token))
	}
	if o.Cluster.LocalFixes != nil && len(o.Admins) == 0 { // the cluster of `skiff up`
		state, err := localcluster.ReadState(b.session.Data)
		if err != nil {
			return nil, m, err
		}
		for _, n := range state.Nodes {
			o.Admins = append(o.Admins, n.Admin())
		}
	}
	return bundle.Collect(ctx, o)
}

// bundleTable lists the missing parts by reason, because one cause often affects every node.
func bundleTable(path string, size int, m bundle.Manifest) output.Rows {
	table := output.Fields("saved", fmt.Sprintf("%s (%d files, %s)", path, len(m.Files), human.Bytes(int64(size))))
	var missing, incomplete session.FailedItems
	for _, part := range m.Missing {
		missing.Add(part.Name, part.Reason)
	}
	for _, file := range m.Files {
		for _, warning := range file.Warnings {
			incomplete.Add(file.Name, warning)
		}
	}
	for _, line := range missing.Lines() {
		table.Add("missing", line)
	}
	for _, line := range incomplete.Lines() {
		table.Add("note", line)
	}
	return table
}
