package command

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/quorum/client"
)

// healthTimeout is longer than an election, and shorter than the timeout of the image's health check.
const healthTimeout = 3 * time.Second

func healthCommand() *cobra.Command {
	var admins, controllers []string
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the local nodes are ready and the quorum has an active controller",
		Long: `Exits with 0 if the local nodes are ready and the quorum has an active controller, and with 10 otherwise.
In the container image, the addresses default to the container's configuration.

Use it as a readiness check, not as a liveness check: restarting a broker does not repair the quorum.`,
		Example: "  skiff health\n  skiff health --admin 127.0.0.1:9645 --controllers c1:9093,c2:9093,c3:9093",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			defaultAdmins, defaultControllers := !cmd.Flags().Changed("admin"), !cmd.Flags().Changed("controllers")
			if inContainerImage() && (defaultAdmins || defaultControllers) {
				c, err := config.LoadContainer("/", os.Environ())
				if err != nil {
					return err
				}
				if defaultAdmins {
					admins = nil
				}
				for _, node := range c.Nodes() {
					if defaultAdmins {
						admins = append(admins, node.AdminListeners[0])
					}
					if defaultControllers {
						controllers = node.BootstrapServers
					}
				}
			}
			if err := checkLocalHealth(cmd.Context(), admins, controllers); err != nil {
				return &config.ExitError{Code: config.ExitUnhealthy, Cause: err.Error(), Fix: "read the node's log, and run `skiff quorum status`", Err: err}
			}
			fmt.Fprintln(cmd.OutOrStdout(), "healthy")
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&admins, "admin", []string{"127.0.0.1:9644", "127.0.0.1:9645"}, "admin addresses of the nodes to check, `host:port,...`")
	cmd.Flags().StringSliceVar(&controllers, "controllers", []string{"127.0.0.1:9093"}, "addresses of the quorum nodes, `host:port,...`")
	return cmd
}

func checkLocalHealth(ctx context.Context, admins, controllers []string) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	quorum, err := client.New(client.Config{Controllers: controllers})
	if err != nil {
		return err
	}
	defer quorum.Close()
	if _, err := quorum.ActiveStatus(ctx); err != nil {
		return fmt.Errorf("no active controller at %s: %w", strings.Join(controllers, ","), err)
	}
	for _, admin := range admins {
		status, err := localcluster.ReadStatus(ctx, admin)
		if err != nil {
			return fmt.Errorf("read the node's status: %w", err)
		}
		if !status.Ready {
			return fmt.Errorf("%s node %d is not ready: %s", status.Role, status.NodeID, status.NotReadyReason)
		}
	}
	return nil
}
