// Package manifests has the commands that keep the metadata in files: export and apply.
package manifests

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/remote"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// ExportCommand returns `skiff export`.
func ExportCommand() *cobra.Command {
	var kinds []string
	prefix, schema := "", false
	cmd := &cobra.Command{
		Use: "export", Short: "Print the topics, configs, ACLs, quotas and users as a file for skiff apply",
		Args: session.NoArgs,
		Long: `Print what people have set in the cluster, as YAML. The file has no secrets, no internal topics and no
assignments. It begins with its scope, which says what "skiff apply --prune" may remove.

With --as-of the file describes an earlier moment, and applying it is an undo. On a secured cluster
that needs the certificate of a super user. Without --as-of, the command also works with Apache Kafka.`,
		Example: `  skiff export >cluster.yaml
  skiff export --kind topics,acls --prefix team-a. >team-a.yaml
  skiff export --as-of 15m | skiff apply -f - --prune`,
	}
	s := newSession(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		scope, err := manifest.NewScope(kinds, prefix)
		if err != nil {
			return exit.Usage("skiff export --help", "--kind: %v", err)
		}
		if cmd.Flags().Changed("output") && s.Format != output.YAML {
			return exit.Usage("leave out -o", "-o %s: an export is always YAML", s.Format)
		}
		var file []byte
		if schema {
			file, err = manifest.Schema()
			file = append(file, '\n')
		} else {
			file, err = export(cmd, s, scope, len(kinds) == 0)
		}
		if err == nil {
			_, err = cmd.OutOrStdout().Write(file)
		}
		return err
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&kinds, "kind", nil,
		"export only these `KINDS`: cluster, brokers, topics, groups, users, acls, quotas (default: all)")
	flags.StringVar(&prefix, "prefix", "", "export only the objects whose names begin with this `TEXT`")
	flags.BoolVar(&schema, "schema", false, "print the JSON Schema of the file, for editors")
	cmd.PersistentFlags().Lookup("output").Hidden = true
	return s.AsOfFlag(cmd)
}

func export(cmd *cobra.Command, s *session.Session, scope manifest.Scope, allKinds bool) ([]byte, error) {
	r, err := connect(cmd.Context(), s, cmd.ErrOrStderr(), s.AsOf != "")
	if err != nil {
		return nil, err
	}
	defer r.Cluster.Close()
	m, err := r.Export(cmd.Context(), scope, s.AsOf, allKinds)
	if err != nil {
		return nil, err
	}
	for _, line := range m.Omitted {
		r.Warn("the export leaves out " + line)
	}
	if m.AsOf != nil {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"this is the state at metadata offset %d; --as-of %[1]d gives the same file again\n", *m.AsOf)
	}
	return m.Marshal()
}

func newSession(cmd *cobra.Command) *session.Session {
	s := session.New(cmd)
	cmd.PersistentFlags().Lookup("timeout").Usage = "time limit for each request"
	return s
}

// connect returns the session's cluster, which the caller closes. If the session has only brokers, it looks for the
// quorum only with needsQuorum.
func connect(ctx context.Context, s *session.Session, stderr io.Writer, needsQuorum bool) (*remote.Remote, error) {
	err := s.CheckRunning()
	if err == nil && needsQuorum {
		err = s.NeedQuorum(ctx)
	}
	if err != nil {
		return nil, err
	}
	c, err := s.OpenCluster()
	warned := map[string]bool{}
	return &remote.Remote{Cluster: c, Context: session.RequestContext, Warn: func(text string) {
		if !warned[text] {
			warned[text] = true
			session.PrintWarnings(output.Escape(stderr), []string{text})
		}
	}}, err
}
