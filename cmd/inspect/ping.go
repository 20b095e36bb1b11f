package inspect

import (
	"context"
	"errors"
)

// HasQuorum reports whether the cluster was given addresses of quorum nodes.
func (c *Cluster) HasQuorum() bool { return !errors.Is(c.quorumErr, ErrOnlyBrokers) }

// Ping returns nil if any broker responds.
func (c *Cluster) Ping(ctx context.Context) error {
	_, err := c.WithAdmin(ctx, func(ctx context.Context, a *Admin) error { return a.Kafka.Ping(ctx) })
	return err
}
