package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os/user"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// NeedQuorum asks the brokers for the quorum's addresses, if the flags name only brokers. Requests that brokers serve
// still go to them, because the user's login and ACLs apply there.
func (s *Session) NeedQuorum(ctx context.Context) error {
	if !s.OnlyBrokers() || s.Found != nil {
		return nil
	}
	cfg, err := s.ClusterConfig()
	if err != nil {
		return err
	}
	cfg.ClientID = inspect.DoctorClientID
	c := inspect.New(cfg)
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, s.Timeout/2)
	defer cancel()
	s.Found, s.ClusterID, err = c.FindQuorum(ctx)
	return err
}

// OpenWithQuorum is like OpenCluster, for calls that need the quorum.
func (s *Session) OpenWithQuorum(ctx context.Context) (*inspect.Cluster, error) {
	if err := s.NeedQuorum(ctx); err != nil {
		return nil, err
	}
	return s.OpenCluster()
}

// Quorum returns a quorum client and its bootstrap addresses. It fails if the addresses lead to different clusters.
func (s *Session) Quorum(ctx context.Context) (*client.Client, []string, error) {
	if err := cmp.Or(s.CheckRunning(), s.NeedQuorum(ctx)); err != nil {
		return nil, nil, err
	}
	c, controllers, err := s.AnyQuorum()
	if err != nil {
		return nil, nil, err
	}
	if s.ClusterID == "" && len(controllers) > 1 {
		if s.ClusterID, err = inspect.IdentifyCluster(ctx, c, controllers); err != nil {
			c.Close()
			return nil, nil, err
		}
	}
	c.SetClusterID(s.ClusterID)
	return c, controllers, nil
}

// AnyQuorum is like quorum, but does not compare the clusters. It is for commands that only report the health.
func (s *Session) AnyQuorum() (*client.Client, []string, error) {
	found, err := s.Find()
	if err != nil {
		return nil, nil, err
	}
	if len(found.Controllers) == 0 {
		return nil, nil, inspect.ErrOnlyBrokers
	}
	c, err := s.DialQuorum(found.Controllers)
	return c, found.Controllers, err
}

// WithQuorum calls do with a quorum client, within --timeout.
func (s *Session) WithQuorum(cmd *cobra.Command, verb string, do func(context.Context, *client.Client) error) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := do(ctx, c); err != nil {
		return advice.QuorumError(verb, err)
	}
	return nil
}

// RequestContext returns a new request id together with the local user's name, which the history records. Retries must
// reuse the context, so that the controller can recognise them.
func RequestContext(kind string) *controllerv1.RequestContext {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // crypto/rand.Read never returns an error
	who := "operator"
	if u, err := user.Current(); err == nil {
		who = u.Username
	}
	return &controllerv1.RequestContext{RequestId: id, Cause: &metadatav1.Cause{Principal: "Operator:" + who, RequestKind: kind}}
}

// OpenCluster returns the cluster that the flags name. The caller closes it.
func (s *Session) OpenCluster() (*inspect.Cluster, error) {
	cfg, err := s.ClusterConfig()
	if err != nil {
		return nil, err
	}
	return inspect.New(cfg), nil
}

// ClusterConfig returns the addresses and the credentials of the cluster that the flags name.
func (s *Session) ClusterConfig() (cfg inspect.Config, _ error) {
	found, err := s.Find()
	if err != nil {
		return cfg, err
	}
	if cfg, err = s.ClientConfig(); err != nil {
		return cfg, err
	}
	cfg.Controllers, cfg.Brokers, cfg.ClientAddresses = found.Controllers, found.Brokers, slices.Concat(found.Brokers,
		found.tlsBrokers)
	if cfg.Credentials.Protocol == "SSL" && len(found.tlsBrokers) > 0 {
		cfg.Brokers = found.tlsBrokers
	}
	if found.local {
		cfg.LocalFixes = s.fetchLocalFixes
	}
	return cfg, nil
}

// ReadCluster makes one call to the cluster, and prints the warnings of the result.
func ReadCluster[T any](s *Session, call func(*inspect.Cluster) (inspect.Result[T], error)) (none T, _ error) {
	if err := s.CheckRunning(); err != nil {
		return none, err
	}
	c, err := s.OpenCluster()
	if err != nil {
		return none, err
	}
	defer c.Close()
	result, err := call(c)
	if errors.Is(err, inspect.ErrOnlyBrokers) && s.OnlyBrokers() && s.Found == nil {
		if err = s.NeedQuorum(context.Background()); err == nil {
			return ReadCluster(s, call)
		}
	}
	s.ClusterID = cmp.Or(c.ClusterID(), s.ClusterID)
	PrintWarnings(s.Stderr, result.Warnings)
	return result.Value, err
}

// PrintWarnings prints one line for each warning.
func PrintWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

// WithAdmin calls do with a Kafka admin client, within --timeout.
func (s *Session) WithAdmin(cmd *cobra.Command, do func(context.Context, *inspect.Admin) error) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	_, err := ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[any], error) {
		warnings, err := c.WithAdmin(ctx, do)
		return inspect.Result[any]{Warnings: warnings}, err
	})
	return err
}
