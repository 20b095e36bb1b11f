package cli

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

// needQuorum asks the brokers for the quorum's addresses, if the flags name only brokers. Requests that brokers serve
// still go to them, because the user's login and ACLs apply there.
func (s *Session) needQuorum(ctx context.Context) error {
	if !s.onlyBrokers() || s.found != nil {
		return nil
	}
	cfg, err := s.clusterConfig()
	if err != nil {
		return err
	}
	cfg.ClientID = inspect.DoctorClientID
	c := inspect.New(cfg)
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, s.timeout/2)
	defer cancel()
	s.found, s.clusterID, err = c.FindQuorum(ctx)
	return err
}

// openWithQuorum is like openCluster, for calls that need the quorum.
func (s *Session) openWithQuorum(ctx context.Context) (*inspect.Cluster, error) {
	if err := s.needQuorum(ctx); err != nil {
		return nil, err
	}
	return s.openCluster()
}

// quorum returns a quorum client and its bootstrap addresses. It fails if the addresses lead to different clusters.
func (s *Session) quorum(ctx context.Context) (*client.Client, []string, error) {
	if err := cmp.Or(s.checkRunning(), s.needQuorum(ctx)); err != nil {
		return nil, nil, err
	}
	c, controllers, err := s.anyQuorum()
	if err != nil {
		return nil, nil, err
	}
	if s.clusterID == "" && len(controllers) > 1 {
		if s.clusterID, err = inspect.IdentifyCluster(ctx, c, controllers); err != nil {
			c.Close()
			return nil, nil, err
		}
	}
	c.SetClusterID(s.clusterID)
	return c, controllers, nil
}

// anyQuorum is like quorum, but does not compare the clusters. It is for commands that only report the health.
func (s *Session) anyQuorum() (*client.Client, []string, error) {
	found, err := s.find()
	if err != nil {
		return nil, nil, err
	}
	if len(found.controllers) == 0 {
		return nil, nil, inspect.ErrOnlyBrokers
	}
	c, err := s.dialQuorum(found.controllers)
	return c, found.controllers, err
}

// withQuorum calls do with a quorum client, within --timeout.
func (s *Session) withQuorum(cmd *cobra.Command, verb string, do func(context.Context, *client.Client) error) error {
	ctx, cancel := s.withTimeout(cmd)
	defer cancel()
	c, _, err := s.quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := do(ctx, c); err != nil {
		return advice.QuorumError(verb, err)
	}
	return nil
}

// requestContext returns a new request id together with the local user's name, which the history records. Retries must
// reuse the context, so that the controller can recognise them.
func requestContext(kind string) *controllerv1.RequestContext {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // crypto/rand.Read never returns an error
	who := "operator"
	if u, err := user.Current(); err == nil {
		who = u.Username
	}
	return &controllerv1.RequestContext{RequestId: id, Cause: &metadatav1.Cause{Principal: "Operator:" + who, RequestKind: kind}}
}

// openCluster returns the cluster that the flags name. The caller closes it.
func (s *Session) openCluster() (*inspect.Cluster, error) {
	cfg, err := s.clusterConfig()
	if err != nil {
		return nil, err
	}
	return inspect.New(cfg), nil
}

// clusterConfig returns the addresses and the credentials of the cluster that the flags name.
func (s *Session) clusterConfig() (cfg inspect.Config, _ error) {
	found, err := s.find()
	if err != nil {
		return cfg, err
	}
	if cfg, err = s.clientConfig(); err != nil {
		return cfg, err
	}
	cfg.Controllers, cfg.Brokers, cfg.ClientAddresses = found.controllers, found.brokers, slices.Concat(found.brokers, found.tlsBrokers)
	if cfg.Credentials.Protocol == "SSL" && len(found.tlsBrokers) > 0 {
		cfg.Brokers = found.tlsBrokers
	}
	if found.local {
		cfg.LocalFixes = s.fetchLocalFixes
	}
	return cfg, nil
}

// readCluster makes one call to the cluster, and prints the warnings of the result.
func readCluster[T any](s *Session, call func(*inspect.Cluster) (inspect.Result[T], error)) (none T, _ error) {
	if err := s.checkRunning(); err != nil {
		return none, err
	}
	c, err := s.openCluster()
	if err != nil {
		return none, err
	}
	defer c.Close()
	result, err := call(c)
	if errors.Is(err, inspect.ErrOnlyBrokers) && s.onlyBrokers() && s.found == nil {
		if err = s.needQuorum(context.Background()); err == nil {
			return readCluster(s, call)
		}
	}
	s.clusterID = cmp.Or(c.ClusterID(), s.clusterID)
	printWarnings(s.stderr, result.Warnings)
	return result.Value, err
}

func printWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

// withAdmin calls do with a Kafka admin client, within --timeout.
func (s *Session) withAdmin(cmd *cobra.Command, do func(context.Context, *inspect.Admin) error) error {
	ctx, cancel := s.withTimeout(cmd)
	defer cancel()
	_, err := readCluster(s, func(c *inspect.Cluster) (inspect.Result[any], error) {
		warnings, err := c.WithAdmin(ctx, do)
		return inspect.Result[any]{Warnings: warnings}, err
	})
	return err
}
