package security

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
)

// pkiFlags holds the flags that the pki commands share.
type pkiFlags struct {
	dir    pki.Directory
	format output.Format
}

// PKICommand returns `skiff pki`.
func PKICommand() *cobra.Command {
	cmd := session.ParentCommand("pki", "Create, renew and deny the certificates of a cluster")
	p := &pkiFlags{format: output.Table}
	cmd.PersistentFlags().StringVar((*string)(&p.dir), "out", "pki", "`DIRECTORY` of the CA and the certificates")
	cmd.PersistentFlags().VarP(&p.format, "output", "o", "output format")
	cmd.AddCommand(p.create(), p.renew(), p.show(), p.newCA(), pkiDeny(), pkiAllow(), pkiDenied())
	return cmd
}

// print lists the certificates, and reports whether one of them has a problem.
func (p *pkiFlags) print(cmd *cobra.Command) (problems bool, err error) {
	entries, err := p.dir.List(time.Now())
	if err != nil {
		return false, pkiError(err)
	}
	table := output.Rows{
		Head: []string{"name", "identity", "hosts", "issuer", "expires", "problem"},
		Wide: []string{"issuer"}, Below: []string{"hosts", "problem"},
	}
	for _, e := range entries {
		table.Add(e.Name, e.Identity, strings.Join(e.Hosts, " "), e.Issuer, e.Expires.Format(time.DateOnly), e.Problem)
	}
	// The CA is being replaced.
	if slices.ContainsFunc(entries, func(e pki.Entry) bool { return e.Issuer != entries[0].Issuer }) {
		table.Below = append(table.Below, "issuer")
	}
	problems = slices.ContainsFunc(entries, func(e pki.Entry) bool { return e.Problem != "" })
	return problems, output.Print(cmd.OutOrStdout(), p.format, entries, table)
}

// report lists the certificates after a change, and then prints a note with the next step.
func (p *pkiFlags) report(cmd *cobra.Command, note string) error {
	_, err := p.print(cmd)
	cmd.PrintErrln(note)
	return err
}

func pkiError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return exit.Failed("set --out to the directory that `skiff pki create` wrote; changes also need its ca.key",
			"%v", err)
	}
	return exit.Failed("`skiff pki show` lists the existing certificates", "%v", err)
}

func (p *pkiFlags) create() *cobra.Command {
	var o pki.CreateOptions
	var controllers, brokers, combined, clients []string
	cmd := &cobra.Command{
		Use: "create", Short: "Create a CA, and certificates for nodes and clients", Args: session.NoArgs,
		Long: `Create a CA, and a directory with a certificate and configuration files for each node and client.
The client "admin" is always created. It is the super user that initialises the quorum.

List every name and address by which a node is reached, separated by "+". To add nodes or clients,
run the command again: it never changes an existing certificate.`,
		Example: `  skiff pki create --name prod --controllers 101@c1,102@c2,103@c3 --brokers 1@b1,2@b2 --node-dir /etc/skiff
  skiff pki create --brokers 3@b3+b3.example.com+10.0.0.3 --clients alice`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Holders, err = parseHolders(controllers, brokers, combined, clients); err != nil {
				return err
			}
			if _, err := os.Stat(p.dir.Path("", pki.CAFile)); os.IsNotExist(err) && o.Cluster == "" {
				return exit.Usage("pass --name to create a CA, or --out to use an existing one", "there is no CA in %s", p.dir)
			}
			created, err := p.dir.Create(o, time.Now())
			if err != nil {
				return pkiError(err)
			}
			if len(created) == 0 {
				return p.report(cmd, "all certificates exist, nothing changed")
			}
			return p.report(cmd, fmt.Sprintf("created %s\ngive each node and client its own directory; keep %s off the nodes",
				strings.Join(created, ", "), p.dir.Path("", pki.CAKeyFile)))
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Cluster, "name", "",
		"`NAME` of the cluster; nodes reject certificates with another name (required for a new CA)")
	f.StringSliceVar(&controllers, "controllers", nil, "quorum nodes, as `ID@HOST+HOST,...`")
	f.StringSliceVar(&brokers, "brokers", nil, "brokers, as `ID@HOST+HOST,...`")
	f.StringSliceVar(&combined, "combined", nil, "containers that have both roles, as `ID@HOST+HOST,...`")
	f.StringSliceVar(&clients, "clients", nil, "`NAMES` of clients; the principal of alice is User:CN=alice")
	f.StringVar(&o.NodeDir, "node-dir", "", "`DIRECTORY` where each node will have its files; used in security.properties (default: the last value given, or where they are created)")
	return cmd
}

func parseHolders(controllers, brokers, combined, clients []string) (holders []pki.Holder, err error) {
	for i, text := range slices.Concat(controllers, brokers, combined) {
		number, names, found := strings.Cut(text, "@")
		id, err := strconv.ParseUint(number, 10, 31)
		if !found || err != nil {
			return nil, exit.Usage("write for example --brokers 1@b1,2@b2+10.0.0.2", "node %q is not ID@HOST", text)
		}
		hosts := strings.Split(names, "+")
		for j, address := range hosts {
			if host, _, err := net.SplitHostPort(address); err == nil { // so that the value of --voters works too
				hosts[j] = host
			}
		}
		node := pki.Combined
		if i < len(controllers) {
			node = pki.Controller
		} else if i < len(controllers)+len(brokers) {
			node = pki.Broker
		}
		holders = append(holders, node(int32(id), hosts...))
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(clients, pki.Admin)))) {
		holders = append(holders, pki.Client(name))
	}
	for _, h := range holders {
		if err := h.Validate(); err != nil {
			return nil, exit.Usage("skiff pki create --help", "%v", err)
		}
	}
	return holders, nil
}

func (p *pkiFlags) show() *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "List the certificates; exit with 10 if one needs attention", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if problems, err := p.print(cmd); err != nil || !problems {
				return err
			}
			return &exit.Error{Code: exit.CodeUnhealthy, Cause: "a certificate needs attention", Fix: "run `skiff pki renew`; for a CA, see `skiff pki new-ca --help`"}
		},
	}
}

func (p *pkiFlags) renew() *cobra.Command {
	all := false
	cmd := &cobra.Command{
		Use: "renew", Short: "Replace the keys and certificates that expire within 60 days", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			renewed, err := p.dir.Renew(all, time.Now())
			if err != nil {
				return pkiError(err)
			}
			if len(renewed) == 0 {
				return p.report(cmd, "no certificate is due, nothing changed")
			}
			return p.report(cmd,
				"renewed "+strings.Join(renewed, ", ")+"\ninstall the new files; nodes load them without a restart")
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "renew all certificates, even those that do not expire soon")
	return cmd
}

func (p *pkiFlags) newCA() *cobra.Command {
	finish := false
	cmd := &cobra.Command{
		Use: "new-ca", Short: "Replace the CA without restarting a node", Args: session.NoArgs,
		Long: `Replace the CA, because it expires or because its key was stolen. To withdraw a single certificate, use
skiff pki deny.

Run the three commands of the example. After each one, install the changed files on all nodes and
clients, and wait until they are loaded. To withdraw a certificate without a replacement, remove its
directory first.`,
		Example: `  skiff pki new-ca           # trust the old and the new CA
  skiff pki renew --all      # issue certificates of the new CA
  skiff pki new-ca --finish  # trust only the new CA`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if finish {
				if err := p.dir.DropOldCA(); err != nil {
					return pkiError(err)
				}
				return p.report(cmd, "ca.crt contains only the new CA; install it on all nodes and clients")
			}
			if err := p.dir.NewCA(time.Now()); err != nil {
				return pkiError(err)
			}
			return p.report(cmd,
				"ca.crt contains both CAs; install it on all nodes and clients, and only then run `skiff pki renew --all`")
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "remove the old CA")
	return cmd
}
