package run

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/exit"
)

// healthTimeout is longer than an election, and shorter than the timeout of the image's health check.
const healthTimeout = 3 * time.Second

// HealthCommand returns `skiff health`.
func HealthCommand() *cobra.Command {
	var admins, controllers []string
	var inSync, ifNode bool
	s := session.Local(session.DataDefault(), healthTimeout)
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the local nodes are ready and the quorum has an active controller",
		Long: `Exits with 0 if the local nodes are ready and the quorum has an active controller, and with 10 otherwise.
In the container image, the addresses default to the container's configuration.

Use it as a readiness check, not as a liveness check: restarting a broker does not repair the quorum.`,
		Example: "  skiff health\n  skiff health --admin 127.0.0.1:9645 --controllers c1:9093,c2:9093,c3:9093",
		Args:    session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if ifNode && session.InContainerImage() && !env.ExpectsNode("/", os.Environ()) {
				fmt.Fprintln(cmd.OutOrStdout(), "this container runs no node")
				return nil
			}
			defaultAdmins, defaultControllers := !cmd.Flags().Changed("admin"), !cmd.Flags().Changed("controllers")
			if session.InContainerImage() && (defaultAdmins || defaultControllers) {
				c, err := env.LoadRunning("/", os.Environ())
				if err != nil {
					return err
				}
				if defaultAdmins {
					admins = nil
				}
				for _, node := range c.Nodes() {
					if defaultAdmins {
						admins = append(admins, node.AdminURL())
					}
					if defaultControllers {
						controllers = node.BootstrapServers
					}
				}
			}
			s.Controllers = controllers
			if err := checkLocalHealth(cmd.Context(), s, admins, inSync); err != nil {
				return &exit.Error{Code: exit.CodeUnhealthy, Cause: err.Error(), Fix: "read the node's log, and run `skiff quorum status`", Err: err}
			}
			fmt.Fprintln(cmd.OutOrStdout(), "healthy")
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&admins, "admin", []string{"127.0.0.1:9644", "127.0.0.1:9645"},
		"admin addresses of the nodes to check, `host:port,...`; write https://host:port for admin.tls")
	cmd.Flags().StringSliceVar(&controllers, "controllers", []string{"127.0.0.1:9093"},
		"addresses of the quorum nodes, `host:port,...`")
	cmd.Flags().BoolVar(&inSync, "in-sync", false,
		"also require that a broker has been in all its ISRs since it started; use it for rolling restarts")
	cmd.Flags().BoolVar(&ifNode, "if-node", false,
		"succeed in a container of the image that runs no node, such as one for clients")
	s.CommandConfigFlag(cmd.Flags())
	return cmd
}

func checkLocalHealth(ctx context.Context, s *session.Session, admins []string, inSync bool) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	quorum, controllers, err := s.AnyQuorum()
	if err != nil {
		return err
	}
	defer quorum.Close()
	if _, err := quorum.ActiveStatus(ctx); err != nil {
		return fmt.Errorf("no active controller at %s: %w", strings.Join(controllers, ","), err)
	}
	path := "/readyz"
	if inSync {
		path = "/readyz/in-sync"
	}
	for _, admin := range admins {
		if err := localcluster.CheckHealth(ctx, admin, path); err != nil {
			return fmt.Errorf("the node at %s is not ready: %w", admin, err)
		}
	}
	return nil
}
