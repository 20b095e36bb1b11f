package security

import (
	"errors"
	"io/fs"
	"slices"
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
	if slices.ContainsFunc(entries, func(e pki.Entry) bool { return e.Issuer != entries[0].Issuer }) { // the CA is being replaced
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
		return exit.Failed("set --out to the directory that `skiff pki create` wrote; changes also need its ca.key", "%v", err)
	}
	return exit.Failed("`skiff pki show` lists the existing certificates", "%v", err)
}
