package command

import (
	"bufio"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

func scramCommand() *cobra.Command {
	cmd := parentCommand("scram", "Manage SCRAM credentials (stored, but SASL is not supported yet)")
	f := addFinder(cmd)
	cmd.AddCommand(f.scramSet(), f.scramList(), f.scramDelete())
	return cmd
}

const (
	// scramIterations is Kafka's default.
	scramIterations = 4096
	saltBytes       = 24
	// passwordBytesMax limits how much of standard input is read.
	passwordBytesMax = 4096
)

// mechanismFlag is the value of --mechanism.
type mechanismFlag fsm.ScramMechanism

// String implements pflag.Value.
func (m *mechanismFlag) String() string { return fsm.ScramMechanism(*m).String() }

// Type implements pflag.Value.
func (*mechanismFlag) Type() string { return "mechanism" }

// Set implements pflag.Value.
func (m *mechanismFlag) Set(text string) error {
	for _, known := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
		if strings.EqualFold(text, known.String()) {
			*m = mechanismFlag(known)
			return nil
		}
	}
	return errors.New("want SCRAM-SHA-256 or SCRAM-SHA-512")
}

// upsertion salts and hashes a password (KIP-554), so that the password itself never leaves this process.
func upsertion(user string, m fsm.ScramMechanism, iterations int32, password string) (*controllerv1.ScramUpsertion, error) {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // crypto/rand.Read never returns an error
	salted, err := pbkdf2.Key(sha256.New, password, salt, int(iterations), sha256.Size)
	if m == fsm.ScramSHA512 {
		salted, err = pbkdf2.Key(sha512.New, password, salt, int(iterations), sha512.Size)
	}
	if err != nil {
		return nil, config.Failed("", "salt the password: %v", err)
	}
	return &controllerv1.ScramUpsertion{Name: user, Mechanism: int32(m), Iterations: iterations, Salt: salt, SaltedPassword: salted}, nil
}

// readPassword reads the first line of r. There is no password flag, because other users can read command lines.
func readPassword(r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(r, passwordBytesMax)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", config.Failed("", "read the password: %v", err)
	}
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", config.Usage("printf %s \"$PASSWORD\" | skiff scram set USER", "there is no password on the standard input")
	}
	return line, nil
}

func (f *finder) scramSet() *cobra.Command {
	mechanism, iterations, dryRun := mechanismFlag(fsm.ScramSHA256), int32(scramIterations), false
	cmd := &cobra.Command{
		Use: "set USER", Short: "Set a user's password, read from standard input", Args: oneArg,
		Example: "  skiff scram set alice --mechanism SCRAM-SHA-512 <password-file",
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := readPassword(cmd.InOrStdin())
			if err != nil {
				return err
			}
			if iterations < 1 || iterations > 1<<20 { // the controller checks the exact range; this only bounds the hashing time
				return config.Usage("use a value from 4096 to 16384", "--iterations %d is out of range", iterations)
			}
			u, err := upsertion(args[0], fsm.ScramMechanism(mechanism), iterations, password)
			if err != nil {
				return err
			}
			return f.alterScram(cmd, dryRun, &controllerv1.AlterScramCredentialsRequest{Upsertions: []*controllerv1.ScramUpsertion{u}})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256 or SCRAM-SHA-512")
	cmd.Flags().Int32Var(&iterations, "iterations", scramIterations, "number of PBKDF2 iterations, from 4096 to 16384")
	return dryRunFlag(cmd, &dryRun)
}

func (f *finder) scramDelete() *cobra.Command {
	mechanism, dryRun := mechanismFlag(fsm.ScramSHA256), false
	cmd := &cobra.Command{
		Use: "delete USER", Short: "Delete a user's SCRAM credential", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.alterScram(cmd, dryRun, &controllerv1.AlterScramCredentialsRequest{
				Deletions: []*controllerv1.ScramDeletion{{Name: args[0], Mechanism: int32(mechanism)}},
			})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256 or SCRAM-SHA-512")
	return dryRunFlag(cmd, &dryRun)
}

func (f *finder) alterScram(cmd *cobra.Command, dryRun bool, req *controllerv1.AlterScramCredentialsRequest) error {
	notEnforced(cmd, "SCRAM credentials")
	return f.mutate(cmd, dryRun, mutation{verb: "alter SCRAM credentials", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
		req.Context, req.ValidateOnly = requestContext("AlterUserScramCredentials"), dryRun
		resp, err := c.AlterScramCredentials(ctx, req)
		out := outcome{dryRun: resp.GetRehearsal()}
		for _, r := range resp.GetResults() {
			out.items = append(out.items, item("user "+r.GetName(), r.GetError()))
		}
		return out, err
	}})
}

// listedScram is one credential in the output of list.
type listedScram struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

var listScram = query[*controllerv1.ListScramCredentialsRequest, *controllerv1.ListScramCredentialsResponse]{
	"list SCRAM credentials", (*client.Client).ListScramCredentials, controller.ListScramCredentials,
}

func (f *finder) scramList() *cobra.Command {
	return f.asOfFlag(&cobra.Command{
		Use: "list [USER...]", Short: "List users and their SCRAM mechanisms", Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := listScram.run(f, cmd, &controllerv1.ListScramCredentialsRequest{Context: requestContext("ListScramCredentials"), Names: args})
			if err != nil {
				return err
			}
			list := []listedScram{}
			table := output.Rows{Head: []string{"user", "mechanism", "iterations"}}
			for _, s := range resp.GetCredentials() {
				l := listedScram{User: s.GetName(), Mechanism: fsm.ScramMechanism(s.GetMechanism()).String(), Iterations: s.GetIterations()}
				list = append(list, l)
				table.Add(l.User, l.Mechanism, l.Iterations)
			}
			if err := output.Print(cmd.OutOrStdout(), f.format, list, table); err != nil {
				return err
			}
			for _, name := range args {
				if !slices.ContainsFunc(list, func(l listedScram) bool { return l.User == name }) {
					return config.Failed("`skiff scram list` shows all users", "user %q has no credential", name)
				}
			}
			return nil
		},
	})
}
