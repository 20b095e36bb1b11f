package run

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/console/login"
	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/image/supervisor"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// ContainerCommand returns `skiff container`.
func ContainerCommand() *cobra.Command {
	var c supervisor.Container
	var readyMessage string
	cmd := &cobra.Command{
		Use:   "container",
		Short: "Run the roles of a container (the image's default command)",
		Long: `Run a quorum node, a broker or both, configured by KAFKA_*, KAFKA_CFG_* and SKIFF_* variables and by
/mnt/shared/config/server.properties. Without configuration it runs a single-node cluster on port 9092.

A new quorum is initialised as soon as all voters are running. See docs/use/install.md.
With SKIFF_CONSOLE_PASSWORD it also runs the console on port 9600, for the user admin.

To start the image: docker run -p 127.0.0.1:9092:9092 localhost/skiff`,
		Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			ctx, abort, stop := session.UntilSignal(cmd.Context())
			defer stop()
			if c.Config, err = prepareContainer(ctx); err != nil {
				return err
			}
			if c.ConsoleAddress, err = containerConsoleAddress(); err != nil {
				return err
			}
			if c.Executable, err = os.Executable(); err != nil {
				return fmt.Errorf("find this executable: %w", err)
			}
			// Scripts wait for the ready message, so log.level must not hide it.
			logging := config.Logging{JSON: c.Config.Nodes()[0].Logging.JSON, Level: "info"}
			c.Logger = logging.Logger(cmd.ErrOrStderr(), "container")
			daemon.LogWarnings(ctx, c.Logger, c.Config.Warnings)
			var fields []any
			if c.Config.Broker != nil {
				fields = []any{"advertised_listeners", fmt.Sprint(c.Config.Broker.Advertised)}
			}
			c.OnReady = func() { c.Logger.Info(readyMessage, fields...) }
			c.Prepare = func(ctx context.Context, quorum *client.Client) error {
				if err := createUsers(ctx, quorum, c.Config.Users, c.Logger); err != nil || c.Config.UsersFile == "" {
					return err
				}
				return os.Remove(c.Config.UsersFile)
			}
			return c.Run(ctx, abort)
		},
	}
	cmd.Flags().BoolVar(&c.NoInit, "no-init", false, "do not initialise a new quorum; use this to restore a snapshot")
	cmd.Flags().StringVar(&readyMessage, "ready-message", "container ready", "`TEXT` to log when all roles are ready")
	return cmd
}

// prepareContainer runs the user's init scripts, and returns the configuration that they leave.
func prepareContainer(ctx context.Context) (*env.Container, error) {
	c, err := env.Load("/", os.Environ())
	if err != nil || c.InitScripts == nil {
		return c, err
	}
	for _, path := range c.InitScripts {
		script := exec.CommandContext(ctx, "bash", path)
		script.Env = append(os.Environ(), env.InitScriptVariable+"=1")
		script.Stdout, script.Stderr = os.Stdout, os.Stderr // with pipes, Run would wait for the script's background jobs
		if err := script.Run(); err != nil {
			return nil, exit.Failed("correct the script; it runs before the broker starts", "run %s: %w", path, err)
		}
	}
	return env.Load("/", os.Environ())
}

// createUsers creates the SCRAM credentials that are missing. It keeps the others, so that a restart never undoes a
// change of a password.
func createUsers(ctx context.Context, quorum *client.Client, users []env.ScramUser, logger hclog.Logger) error {
	const verb = "create the SCRAM users"
	for _, user := range users {
		existing, err := quorum.ListScramCredentials(ctx,
			&controllerv1.ListScramCredentialsRequest{Names: []string{user.User}})
		if err != nil {
			return advice.QuorumError(verb, err)
		}
		if slices.ContainsFunc(existing.GetCredentials(), func(c *controllerv1.ScramCredentialInfo) bool { return c.GetMechanism() == int32(user.Mechanism) }) {
			logger.Info("SCRAM user exists and keeps its password",
				"user", user.User, "mechanism", user.Mechanism, "fix", "to change it, run `skiff user set`")
			continue
		}
		u, err := security.ScramUpsertion(user.User, user.Mechanism, security.ScramIterations, string(user.Password))
		if err != nil {
			return err
		}
		out, err := security.AlterScram(ctx, quorum,
			[]*controllerv1.AlterScramCredentialsRequest{{Upsertions: []*controllerv1.ScramUpsertion{u}}}, false)
		if err != nil {
			return advice.QuorumError(verb, err)
		}
		if err := out.Failed(verb); err != nil {
			return err
		}
		logger.Info("SCRAM user created", "user", user.User, "mechanism", user.Mechanism)
	}
	return nil
}

// containerConsoleAddress returns "" unless the console has a password. A published port reaches the container from
// outside its loopback, so the variable that starts the console is also its login.
func containerConsoleAddress() (string, error) {
	password, err := login.AdminPassword()
	if err != nil || password == "" {
		return "", err
	}
	return cmp.Or(os.Getenv("SKIFF_CONSOLE_LISTEN"), ":9600"), login.Users{Password: password}.Check()
}
