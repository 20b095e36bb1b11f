package command

import (
	"bufio"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// scramIterations is Kafka's default.
	scramIterations = 4096
	saltBytes       = 24
	// passwordBytesMax limits how much of standard input is read.
	passwordBytesMax = 4096
)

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
