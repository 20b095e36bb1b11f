package security

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// denyFlags holds the flags of `skiff pki deny`.
type denyFlags struct {
	cert, except, reason string
	dryRun               bool
}

func pkiDeny() *cobra.Command {
	var flags denyFlags
	cmd := &cobra.Command{
		Use: "deny NAME | --cert FILE", Short: "Make all nodes refuse a certificate", Args: cobra.MaximumNArgs(1),
		Long: `Make all nodes refuse a certificate on all ports, and close its open connections.

NAME is a node name (skiff://prod/broker/4) or a principal (User:CN=alice), and covers every
certificate with that name. --cert covers one key, so a new certificate with the same name works.

The command refuses to deny your own certificate, or that of a running quorum node. It needs an
active controller; without one, set tls.denied.peers. "skiff pki allow" undoes it.`,
		Example: `  skiff pki deny User:CN=alice --reason offboarding
  skiff pki deny --cert stolen.crt
  skiff pki deny skiff://prod/broker/4 --except pki/broker-4/` + pki.CertFile,
	}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		denial, err := flags.denial(args)
		if err != nil {
			return err
		}
		return s.Mutate(cmd, flags.dryRun, session.Mutation{Verb: "deny",
			Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				resp, err := c.DenyCertificate(ctx, &controllerv1.DenyCertificateRequest{Context: session.RequestContext("DenyCertificate"), Denial: denial, ValidateOnly: dryRun})
				if err != nil {
					return session.Outcome{}, err
				}
				out := session.Outcome{Items: []session.ItemOutcome{session.Item(denial.GetName(), nil)}, DryRun: resp.GetDryRun()}
				if status, err := c.ActiveStatus(ctx); err == nil {
					out.Notes = denialNotes(denial, status)
				}
				return out, nil
			}})
	}
	cmd.Flags().StringVar(&flags.cert, "cert", "", "deny the key of the certificate in this PEM `FILE`")
	cmd.Flags().StringVar(&flags.except, "except", "",
		"keep the certificate in this PEM `FILE` valid under NAME, and all that are issued after it")
	cmd.Flags().StringVar(&flags.reason, "reason", "", "`TEXT` that \"skiff pki denied\" shows")
	return session.DryRunFlag(cmd, &flags.dryRun)
}

// denialNotes warns of a denial that does more or less than the operator may expect. status is the active controller's.
func denialNotes(d *metadatav1.DeniedCertificate, status *quorumv1.StatusResponse) (notes []string) {
	if !status.GetTls().GetRequired() {
		notes = append(notes,
			"warning: the quorum port does not require TLS, so the holder can still use it; set controller.tls=required")
	}
	if strings.HasPrefix(d.GetName(), "User:") {
		notes = append(notes, "this denies certificates, not passwords; `skiff user delete` removes a password")
	}
	for _, o := range status.GetObservers() {
		if strings.HasSuffix(d.GetName(), fmt.Sprintf("/%s/%d", principal.Broker, o.GetBrokerId())) &&
			d.GetSuccessorKey() == "" {
			notes = append(notes, fmt.Sprintf("warning: broker %d is registered, and cannot serve with a denied certificate; to undo that, run `skiff pki allow %s`", o.GetBrokerId(), d.GetName()))
		}
	}
	return notes
}

// denial returns what the arguments and flags ask for.
func (d denyFlags) denial(args []string) (*metadatav1.DeniedCertificate, error) {
	const usage = "write skiff pki deny NAME [--except FILE], or skiff pki deny --cert FILE"
	if d.cert != "" && len(args) == 0 && d.except == "" {
		certificate, err := pki.ReadCertificate(d.cert)
		if err != nil {
			return nil, exit.Usage("pass a certificate in PEM format", "%v", err)
		}
		if certificate.IsCA {
			return nil, exit.Usage("replace the CA with `skiff pki new-ca`",
				"%s is a CA, and denying its key would not deny the certificates that it has issued", d.cert)
		}
		return &metadatav1.DeniedCertificate{Name: principal.KeyFingerprint(certificate), Reason: cmp.Or(d.reason, "key of "+certificate.Subject.String())}, nil
	}
	if d.cert != "" || len(args) != 1 {
		return nil, exit.Usage(usage, "want either one name or --cert")
	}
	if err := principal.CheckDeniable(args[0]); err != nil {
		return nil, exit.Usage("`skiff pki show` lists the names", "%v", err)
	}
	denial := &metadatav1.DeniedCertificate{Name: args[0], Reason: d.reason}
	if d.except != "" {
		successor, err := pki.ReadCertificate(d.except)
		if err != nil {
			return nil, exit.Usage("pass a certificate in PEM format", "%v", err)
		}
		SetSuccessor(denial, successor)
	}
	return denial, nil
}

// SetSuccessor records in a denial the certificate that replaces the denied ones.
func SetSuccessor(denial *metadatav1.DeniedCertificate, successor *x509.Certificate) {
	denial.SuccessorKey, denial.SuccessorNotBeforeMs = principal.KeyFingerprint(successor), successor.NotBefore.UnixMilli()
}

func pkiAllow() *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: "allow NAME", Short: "Undo the denial of a certificate", Args: session.OneArg,
		Long: `Remove one line of "skiff pki denied". All certificates with that name work again.

To use the name again without its old certificates, issue a new one, and run
"skiff pki deny NAME --except FILE" instead.`,
	}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return s.Mutate(cmd, dryRun, session.Mutation{Verb: "allow",
			Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				resp, err := c.AllowCertificate(ctx, &controllerv1.AllowCertificateRequest{Context: session.RequestContext("AllowCertificate"), Name: args[0], ValidateOnly: dryRun})
				out := session.Outcome{DryRun: resp.GetDryRun()}
				if resp.GetChanged() {
					out.Items = []session.ItemOutcome{session.Item(args[0], nil)}
				} else {
					out.Notes = []string{fmt.Sprintf("%s is not denied; `skiff pki denied` lists the names", human.Printable(args[0]))}
				}
				return out, err
			}})
	}
	return session.DryRunFlag(cmd, &dryRun)
}

var listDenials = session.Query[*controllerv1.ListDeniedCertificatesRequest, *controllerv1.ListDeniedCertificatesResponse]{
	Verb: "list denied certificates", Send: (*client.Client).ListDeniedCertificates,
	Decide: controller.ListDeniedCertificates,
}

// shownDenial is one line of `skiff pki denied`.
type shownDenial struct {
	Name   string `json:"name"`
	Since  string `json:"since"`
	Reason string `json:"reason"`
	// ExceptKey and the certificates that were issued after ExceptAfter still work.
	ExceptKey   string `json:"except_key,omitempty"`
	ExceptAfter string `json:"except_issued_after,omitempty"`
}

func pkiDenied() *cobra.Command {
	cmd := &cobra.Command{Use: "denied", Short: "List the denied certificates", Args: session.NoArgs}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		resp, err := listDenials.Run(s, cmd,
			&controllerv1.ListDeniedCertificatesRequest{Context: session.RequestContext("ListDeniedCertificates")})
		if err != nil {
			return err
		}
		list := []shownDenial{}
		table := output.Rows{Head: []string{"name", "since", "reason", "except"}, Below: []string{"reason", "except"}}
		for _, d := range resp.GetDenials() {
			shown, except := shownDenial{Name: d.GetName(), Since: instantText(d.GetTimeMs()), Reason: d.GetReason(), ExceptKey: d.GetSuccessorKey()}, ""
			if shown.ExceptKey != "" {
				shown.ExceptAfter = instantText(d.GetSuccessorNotBeforeMs())
				except = fmt.Sprintf("%.23s..., and those issued after %s", shown.ExceptKey, shown.ExceptAfter)
			}
			list = append(list, shown)
			table.Add(shown.Name, shown.Since, shown.Reason, except)
		}
		return output.Print(cmd.OutOrStdout(), s.Format, list, table)
	}
	return s.AsOfFlag(cmd)
}
