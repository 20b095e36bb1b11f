package security

import (
	"bufio"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// ScramIterations is Kafka's default.
	ScramIterations = 4096
	saltBytes       = 24
	// passwordBytesMax limits how much of standard input is read.
	passwordBytesMax = 4096
)

// ScramUpsertion salts and hashes a password (KIP-554), so that the password itself never leaves this process.
func ScramUpsertion(user string, m fsm.ScramMechanism, iterations int32, password string) (*controllerv1.ScramUpsertion, error) {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // crypto/rand.Read never returns an error
	salted, err := pbkdf2.Key(sha256.New, password, salt, int(iterations), sha256.Size)
	if m == fsm.ScramSHA512 {
		salted, err = pbkdf2.Key(sha512.New, password, salt, int(iterations), sha512.Size)
	}
	if err != nil {
		return nil, exit.Failed("", "salt the password: %v", err)
	}
	return &controllerv1.ScramUpsertion{Name: user, Mechanism: int32(m), Iterations: iterations, Salt: salt, SaltedPassword: salted}, nil
}

// PasswordRequests returns one request for each mechanism.
func PasswordRequests(user string, mechanism MechanismFlag, iterations int32, password string) (requests []*controllerv1.AlterScramCredentialsRequest, err error) {
	for _, m := range mechanism.selected() {
		u, err := ScramUpsertion(user, m, iterations, password)
		if err != nil {
			return nil, err
		}
		requests = append(requests, &controllerv1.AlterScramCredentialsRequest{Upsertions: []*controllerv1.ScramUpsertion{u}})
	}
	return requests, nil
}

// readPassword reads the first line of r. There is no password flag, because other users can read command lines.
func readPassword(r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(r, passwordBytesMax)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", exit.Failed("", "read the password: %v", err)
	}
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", exit.Usage("printf %s \"$PASSWORD\" | skiff user set USER", "there is no password on the standard input")
	}
	return line, nil
}

func userSet(s *session.Session) *cobra.Command {
	mechanism, iterations, dryRun := BothMechanisms, int32(ScramIterations), false
	cmd := &cobra.Command{
		Use: "set USER", Aliases: []string{"create", "add", "alter"}, Short: "Create a user or change a password, which is read from standard input", Args: session.OneArg,
		Example: "  skiff user set alice <password-file",
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := readPassword(cmd.InOrStdin())
			if err != nil {
				return err
			}
			if iterations < 1 || iterations > 1<<20 { // the controller checks the exact range; this only bounds the hashing time
				return exit.Usage("use a value from 4096 to 16384", "--iterations %d is out of range", iterations)
			}
			session.WarnOfUserPrefix(cmd.ErrOrStderr(), args[0])
			requests, err := PasswordRequests(args[0], mechanism, iterations, password)
			if err != nil {
				return err
			}
			return s.MutateSecurity(cmd, dryRun, "set the password", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
				return AlterScram(ctx, c, requests, dryRun)
			})
		},
	}
	cmd.Flags().Var(&mechanism, "mechanism", "SCRAM-SHA-256, SCRAM-SHA-512 or both")
	cmd.Flags().Int32Var(&iterations, "iterations", ScramIterations, "number of PBKDF2 iterations, from 4096 to 16384")
	return session.DryRunFlag(cmd, &dryRun)
}
