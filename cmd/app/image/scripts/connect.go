package scripts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// defaultTimeout is Kafka's default.api.timeout.ms. Init containers rely on it to wait for a broker that is starting.
	defaultTimeout = time.Minute
	retryPause     = 200 * time.Millisecond
	// probeTimeout is well below the 5 s that health checks commonly allow.
	probeTimeout = time.Second
)

// listenerName matches the start of PLAINTEXT://host:port, which Java's clients accept as a bootstrap server.
var listenerName = regexp.MustCompile(`^[\w.%-]*://`)

// connection holds the options that say how to reach a cluster.
type connection struct {
	servers, controllers, file string
	overrides                  []string
	// timeout limits the wait for a broker, and then the requests.
	timeout time.Duration
	// properties are the client's keys from the file and the overrides. load sets them.
	properties map[string]string
}

func (c *call) connectionFlags() *connection {
	var to connection
	c.flags.StringVarP(&to.servers, "bootstrap-server", "b", "", "addresses of brokers, as `host:port,...`")
	c.flags.StringVarP(&to.file, "command-config", "c", "", "`FILE` with Kafka's client keys")
	return &to
}

// load reads the client's keys.
func (c *call) load(to *connection) (cfg inspect.Config, err error) {
	if to.properties = map[string]string{}; to.file != "" {
		if to.properties, err = config.ReadProperties(to.file); err != nil {
			return cfg, err
		}
	}
	if err := pairs(to.properties, to.overrides); err != nil {
		return cfg, err
	}
	credentials, err := config.ClientOf(to.file, to.properties, c.Environ)
	if err != nil {
		return cfg, exit.Failed("correct the client's keys; docs/operate/security.md has examples",
			"client configuration: %w", err)
	}
	if ms, err := strconv.Atoi(to.properties["default.api.timeout.ms"]); err == nil && to.timeout == 0 {
		to.timeout = time.Duration(ms) * time.Millisecond
	}
	if to.timeout <= 0 {
		to.timeout = defaultTimeout
	}
	cfg = inspect.Config{Credentials: *credentials, Timeout: to.timeout, Version: daemon.Version(), Dial: c.dial}
	servers := to.servers + to.controllers
	if servers == "" {
		servers = to.properties["bootstrap.servers"]
	}
	for server := range strings.FieldsSeq(strings.ReplaceAll(servers, ",", " ")) {
		cfg.Brokers = append(cfg.Brokers, listenerName.ReplaceAllString(server, ""))
	}
	if len(cfg.Brokers) == 0 || to.servers != "" && to.controllers != "" {
		return cfg, c.unsupported("the command needs one --bootstrap-server host:port")
	}
	if to.controllers != "" { // the quorum port has no SASL
		cfg.Credentials.SASL = nil
	}
	return cfg, nil
}

// withAdmin waits for a broker, and then calls do.
func (c *call) withAdmin(ctx context.Context, to *connection, do func(context.Context, *inspect.Admin) error) error {
	cfg, err := c.load(to)
	if err != nil {
		return err
	}
	var brokers []kmsg.MetadataResponseBroker
	err = c.askBootstrap(ctx, cfg, func(ctx context.Context, server *kgo.Broker) (err error) {
		brokers, err = liveBrokers(ctx, server, 1)
		return err
	})
	if err != nil {
		return err
	}
	if len(brokers) == 1 && len(cfg.Brokers) == 1 {
		cfg.Redirects = c.bypassUnreachable(ctx,
			net.JoinHostPort(brokers[0].Host, fmt.Sprint(brokers[0].Port)), cfg.Brokers[0])
	}
	cluster := inspect.New(cfg)
	defer cluster.Close()
	ctx, cancel := context.WithTimeout(ctx, to.timeout)
	defer cancel()
	warnings, err := cluster.WithAdmin(ctx, do)
	for _, warning := range warnings {
		c.warn(warning)
	}
	return err
}

// bypassUnreachable returns the redirects for a cluster with one broker. Compose files advertise addresses that only
// their author's machine resolves, such as host.docker.internal. The bootstrap server is the same broker.
func (c *call) bypassUnreachable(ctx context.Context, advertised, bootstrap string) map[string]string {
	if advertised == bootstrap {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if c.probe(ctx, advertised) == nil {
		return nil
	}
	c.warn(fmt.Sprintf("using %s, because the advertised address %s is unreachable from here; other clients fail until you correct advertised.listeners", bootstrap, advertised))
	return map[string]string{advertised: bootstrap}
}

// askBootstrap calls ask with each bootstrap server in turn, until it succeeds. It uses no advertised address, which a
// health check often cannot reach from inside the container.
func (c *call) askBootstrap(ctx context.Context, cfg inspect.Config, ask func(context.Context, *kgo.Broker) error) error {
	cl, err := cfg.DialBrokers(cfg.Brokers)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	servers, turn := cl.SeedBrokers(), 0
	err = retry(ctx, isTemporary, func() error {
		err := ask(ctx, servers[turn%len(servers)])
		if turn++; turn == len(servers) && err != nil && isTemporary(err) {
			c.warn(fmt.Sprintf("retrying for %v: %v", cfg.Timeout, err))
		}
		return err
	})
	switch {
	case err == nil:
		return nil
	case isTemporary(err):
		return exit.Failed("read the server's log; a listener with TLS or SASL needs a matching --command-config",
			"Timed out waiting for %s after %v: %w", strings.Join(cfg.Brokers, ","), cfg.Timeout, err)
	}
	return refusal(err, "")
}

// liveBrokers returns the brokers that a server lists. It fails if they are fewer than want.
func liveBrokers(ctx context.Context, server kmsg.Requestor, want int) ([]kmsg.MetadataResponseBroker, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would list all
	resp, err := req.RequestWith(ctx, server)
	if err != nil {
		return nil, err
	}
	if len(resp.Brokers) < want {
		return nil, fmt.Errorf("the cluster has %d live brokers, want %d", len(resp.Brokers), want)
	}
	return resp.Brokers, nil
}

// isTemporary reports whether an error can go away. A wrong password cannot.
func isTemporary(err error) bool {
	refused, ok := errors.AsType[*kerr.Error](err)
	return !ok || refused.Retriable
}

// retry repeats attempt while its error passes again, until ctx ends.
// It returns the last error that ctx has not caused.
func retry(ctx context.Context, again func(error) bool, attempt func() error) error {
	var last error
	for {
		err := attempt()
		if err == nil || ctx.Err() == nil && !again(err) {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !sleep.For(ctx, retryPause) {
			return last
		}
	}
}

// settle waits until all brokers have applied a change. The next line of a shell script runs milliseconds later, and
// may ask any of them. After Kafka's scripts, the start of the next JVM is that pause.
func settle(ctx context.Context, admin *inspect.Admin) error {
	if metadata, err := admin.BrokerMetadata(ctx); err == nil && len(metadata.Brokers) == 1 {
		return nil // a broker applies a change before it responds
	}
	return admin.ReadCurrent(ctx, func() error { return nil })
}
