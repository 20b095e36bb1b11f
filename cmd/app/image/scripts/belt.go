package scripts

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/exit"
)

// readyPaths are the URL paths that show that the schema registry, the REST proxy and Connect are ready.
var readyPaths = map[string]string{"sr-ready": "/config", "kr-ready": "/topics", "connect-ready": "/"}

// accessModes are the checks of `dub path`.
var accessModes = map[string]uint32{"exists": unix.F_OK, "existence": unix.F_OK, "readable": unix.R_OK, "writable": unix.W_OK, "executable": unix.X_OK}

// belt is cub, dub and ub, the "utility belts" of Confluent's images. They have no subcommand with two meanings.
func (c *call) belt(ctx context.Context) error {
	to := c.connectionFlags()
	c.aliases(map[string]string{"bootstrap_broker_list": "bootstrap-server", "bootstrap-servers": "bootstrap-server", "config": "command-config"})
	if err := c.parse(); err != nil {
		return err
	}
	verb, first, second, count := c.flags.Arg(0), c.flags.Arg(1), c.flags.Arg(2), c.flags.NArg()-1
	seconds, err := strconv.ParseFloat(strings.TrimSuffix(c.flags.Arg(max(count, 0)), "s"), 64)
	timed, timeout := err == nil && seconds > 0, time.Duration(seconds*float64(time.Second))
	mode, isMode := accessModes[second]
	switch brokers, err := strconv.Atoi(first); {
	case verb == "kafka-ready" && count == 2 && timed && err == nil:
		to.timeout = timeout
		cfg, err := c.load(to)
		if err != nil {
			return err
		}
		return c.askBootstrap(ctx, cfg, func(ctx context.Context, server *kgo.Broker) error {
			_, err := liveBrokers(ctx, server, brokers)
			return err
		})
	case verb == "wait" && count == 3 && timed:
		return await(ctx, timeout, func(ctx context.Context) error { return c.probe(ctx, net.JoinHostPort(first, second)) })
	case readyPaths[verb] != "" && count == 3 && timed:
		return await(ctx, timeout, func(ctx context.Context) error {
			return get(ctx, "http://"+net.JoinHostPort(first, second)+readyPaths[verb])
		})
	case verb == "http-ready" && count == 2 && timed:
		return await(ctx, timeout, func(ctx context.Context) error { return get(ctx, first) })
	case verb == "template" && count == 2 && strings.HasPrefix(first, "/etc/confluent/docker/") &&
		second == "/etc/kafka/kafka.properties":
		return nil // it would write the variables into the file, and they override that file anyway
	case verb == "ensure" && count == 1:
		if c.getenv(first) == "" {
			return exit.Failed("set the variable", "%s is required.", first)
		}
		return nil
	case verb == "path" && count == 2 && isMode:
		if err := unix.Access(first, mode); err != nil {
			return exit.Failed("check the mount and its owner", "%s fails the check %q: %w", first, second, err)
		}
		return nil
	}
	return exit.Failed("use kafka-ready -b SERVERS BROKERS SECONDS; wait, sr-ready, kr-ready or connect-ready HOST PORT SECONDS; http-ready URL SECONDS; "+
		"ensure VARIABLE; path PATH writable; or `skiff health`", "Skiff's image does not have the command %q",
		strings.Join(c.flags.Args(), " "))
}

// waitForPort is Bitnami's wait-for-port.
func (c *call) waitForPort(ctx context.Context) error {
	host := c.flags.StringP("host", "h", "localhost", "`NAME` or address of the host")
	state := c.flags.StringP("state", "s", "inuse", "only inuse")
	seconds := c.flags.IntP("timeout", "t", 30, "give up after `SECONDS`")
	if err := c.parse(); err != nil {
		return err
	}
	if *state != "inuse" || c.flags.NArg() != 1 {
		return c.unsupported("want wait-for-port [--host HOST] [--state inuse] [--timeout SECONDS] PORT")
	}
	return await(ctx, time.Duration(*seconds)*time.Second, func(ctx context.Context) error { return c.probe(ctx, net.JoinHostPort(*host, c.flags.Arg(0))) })
}

// probe fails unless a port accepts a connection.
func (c *call) probe(ctx context.Context, address string) error {
	conn, err := c.connect(ctx, address, 0)
	if err != nil {
		return err
	}
	return conn.Close()
}

// await repeats attempt until it succeeds.
func await(ctx context.Context, timeout time.Duration, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := retry(ctx, isTemporary, func() error { return attempt(ctx) }); err != nil {
		return exit.Failed("read the server's log", "not ready after %v: %w", timeout, err)
	}
	return nil
}

func get(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}
