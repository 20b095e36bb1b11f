package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/console"
	"github.com/skiffmq/skiff/cmd/app/console/login"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// consoleGCPercent limits the garbage that large records leave. Go's default would double the history in memory too.
const consoleGCPercent = 50

func consoleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "console", Short: "Show the cluster in a browser, as it is and as it was", Args: session.NoArgs,
		Long: `Serve web pages that show the cluster, every metadata change with its cause, and the state at any
earlier moment. The console changes nothing; it shows the command for each change. It runs until
SIGINT or SIGTERM, and also starts while the cluster is down.

It needs Describe on the cluster, and on all topics, groups and transactional ids. The health, the
time line and the changes come from the quorum. With only --bootstrap-server, the console asks the
brokers for the quorum's addresses. Until it can read the quorum, it shows only groups, transactions
and records.

On loopback it has no login. Any other address needs --auth-sasl, --auth-file, or a password for
the user admin in SKIFF_CONSOLE_PASSWORD. Records are then read with the rights of the user who
logged in. See docs/operate/security.md.`,
		Example: "  skiff console\n  skiff console --controllers c1:9093,c2:9093,c3:9093 --listen 127.0.0.1:8080\n" +
			"  skiff console --listen :9600 --auth-sasl SCRAM-SHA-512 --tls-cert tls.crt --tls-key tls.key",
	}
	s := session.New(cmd)
	s.ClientID = inspect.DoctorClientID
	cmd.PersistentFlags().Lookup("timeout").Usage = "time limit for each call to the cluster"
	address := cmd.Flags().String("listen", cmp.Or(os.Getenv("SKIFF_CONSOLE_LISTEN"), "127.0.0.1:9600"), "serve the pages on this `host:port`; port 0 chooses a free one (env SKIFF_CONSOLE_LISTEN)")
	inherited := cmd.Flags().Uint("listen-fd", 0, "serve on this inherited socket, for skiff up")
	cmd.Flags().Lookup("listen-fd").Hidden = true
	access := addConsoleAccess(cmd.Flags())
	var registryAddress string
	data.RegistryFlag(cmd, &registryAddress)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		registry, err := data.OpenRegistry(registryAddress)
		if err != nil {
			return err
		}
		ctx, _, stop := session.UntilSignal(cmd.Context())
		defer stop()
		noQuorum := findQuorum(ctx, s)
		cluster, err := s.OpenCluster()
		if err != nil {
			return err
		}
		defer cluster.Close()
		listener, err := listenForConsole(*address, *inherited)
		if err != nil {
			return err
		}
		defer listener.Close()
		if err := access.open(ctx, cluster, listener.Addr(), cmd.ErrOrStderr()); err != nil {
			return err
		}
		if os.Getenv("GOGC") == "" {
			debug.SetGCPercent(consoleGCPercent)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "The console is at %s\n", access.url(listener.Addr()))
		if noQuorum == nil {
			return newConsole(s, cluster, registry).Serve(ctx, listener, access.Access)
		}
		cmd.PrintErrf("warning: the console shows only groups, transactions and records until it finds the quorum; or pass --controllers: %v\n", noQuorum)
		return serveUntilQuorum(ctx, s, cluster, registry, listener, access.Access)
	}
	return cmd
}

func newConsole(s *session.Session, cluster *inspect.Cluster, registry *schema.Registry) *console.Console {
	return console.New(console.Config{Cluster: cluster, Name: s.ClusterName(), Aim: aimAt(s.ClusterFlags()), Timeout: s.Timeout, Registry: registry})
}

// serveUntilQuorum serves a console that has only brokers.
// When it finds the quorum, a complete console takes over the address.
func serveUntilQuorum(ctx context.Context, s *session.Session, brokers *inspect.Cluster, registry *schema.Registry, listener net.Listener, access console.Access) error {
	first, served := newConsole(s, brokers, registry), make(chan error, 1)
	searching, stop := context.WithCancel(ctx)
	go func() {
		defer stop()
		served <- first.Serve(searching, listener, access)
	}()
	found := awaitQuorum(searching, s)
	stop()
	if err := <-served; err != nil || !found {
		return err
	}
	brokers.Close()
	access.Logger.Info("found the quorum", "controllers", strings.Join(s.Found, ","))
	cluster, err := s.OpenCluster()
	if err != nil {
		return err
	}
	defer cluster.Close()
	if listener, err = listenForConsole(listener.Addr().String(), 0); err != nil {
		return err
	}
	defer listener.Close()
	return newConsole(s, cluster, registry).Serve(ctx, listener, access)
}

const (
	// findQuorumTimeout is how long a cluster that is down delays the start of the console.
	findQuorumTimeout = 3 * time.Second
	// findQuorumPause is the time between two attempts.
	findQuorumPause = 10 * time.Second
)

// findQuorum is like NeedQuorum, but lets the console move on to a new cluster at the same addresses.
func findQuorum(ctx context.Context, s *session.Session) error {
	ctx, cancel := context.WithTimeout(ctx, findQuorumTimeout)
	defer cancel()
	err := s.NeedQuorum(ctx)
	s.ClusterID = ""
	return err
}

// awaitQuorum repeats findQuorum. It returns false if ctx ends first.
func awaitQuorum(ctx context.Context, s *session.Session) bool {
	for sleep.For(ctx, findQuorumPause) {
		if findQuorum(ctx, s) == nil {
			return true
		}
	}
	return false
}

func listenForConsole(address string, inherited uint) (net.Listener, error) {
	if inherited != 0 {
		socket := os.NewFile(uintptr(inherited), "--listen-fd")
		defer socket.Close()
		return net.FileListener(socket)
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, exit.Usage("write it as host:port, for example 127.0.0.1:9600", "--listen: %v", err)
	}
	listener, err := net.Listen("tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, exit.Failed("open that address if it is a console, or choose another port with --listen",
			"another process already listens on %s", address)
	case err != nil:
		return nil, exit.Failed("pass an address of this machine with --listen", "%v", err)
	}
	return listener, nil
}

// consoleAccess holds the flags that say who may open the console.
type consoleAccess struct {
	console.Access
	certFile, keyFile string
}

func addConsoleAccess(flags *pflag.FlagSet) *consoleAccess {
	a := &consoleAccess{}
	flags.StringVar(&a.Users.SASL, "auth-sasl", "",
		"let the cluster's users log in with this `MECHANISM`: SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN")
	flags.StringVar(&a.Users.File, "auth-file", "",
		"let the users in this `FILE` log in; each line is NAME:BCRYPT_HASH[:CLIENT_FILE]")
	hosts := strings.FieldsFunc(os.Getenv("SKIFF_CONSOLE_ALLOWED_HOSTS"), func(c rune) bool { return c == ',' || c == ' ' })
	flags.StringSliceVar(&a.Hosts, "allowed-host", hosts,
		"serve these host `NAMES` besides localhost and IP addresses; needs a login (env SKIFF_CONSOLE_ALLOWED_HOSTS)")
	flags.StringVar(&a.certFile, "tls-cert", "", "serve HTTPS with the certificate chain in this PEM `FILE`")
	flags.StringVar(&a.keyFile, "tls-key", "", "PEM `FILE` with the private key of --tls-cert")
	return a
}

// open completes the settings for a listener. It fails if the console would be unsafe, or if no user could log in.
func (a *consoleAccess) open(ctx context.Context, cluster *inspect.Cluster, address net.Addr, stderr io.Writer) (err error) {
	a.Logger = config.Logging{Level: "info"}.Logger(stderr, "console")
	if a.Users.Password, err = login.AdminPassword(); err != nil {
		return err
	}
	if (a.certFile == "") != (a.keyFile == "") {
		return exit.Usage("pass both", "--tls-cert and --tls-key need each other")
	}
	if a.certFile != "" {
		// Browsers check the names, so a renewed certificate may have other ones.
		settings := tlsfiles.Config{
			Listener: "console", Key: tlsfiles.Source{File: a.keyFile},
			Chain: tlsfiles.Source{File: a.certFile}, AllowDNChanges: true, AllowSANChanges: true,
		}
		if a.TLS, err = tlsfiles.Open(settings, a.Logger); err != nil {
			return exit.Usage("correct --tls-cert and --tls-key", "TLS of the console: %v", err)
		}
	}
	warnings, err := a.Check(address)
	if err == nil && a.Users.SASL != "" {
		err = checkSASLListener(ctx, cluster, a.Users.SASL)
	}
	daemon.LogWarnings(ctx, a.Logger, warnings)
	return err
}

// checkSASLListener fails if the cluster has no users.
// If the cluster is down, the console starts, and each login fails.
func checkSASLListener(ctx context.Context, cluster *inspect.Cluster, mechanism string) error {
	credentials, err := cluster.SASLCredentials(mechanism, "any", "any")
	if err != nil {
		return err
	}
	if _, err := cluster.ServersFor(ctx, credentials); errors.Is(err, inspect.ErrNoListener) {
		return exit.Usage("use --auth-file, or add such a listener and pass --controllers (docs/operate/security.md)",
			"--auth-sasl cannot check passwords: %v", err)
	}
	return nil
}

// url returns the address to open. A listener on all interfaces has none of its own.
func (a *consoleAccess) url(address net.Addr) string {
	u := url.URL{Scheme: "http", Host: address.String()}
	if tcp, ok := address.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		u.Host = fmt.Sprintf("%s:%d", slices.Concat(a.Hosts, []string{"localhost"})[0], tcp.Port)
	}
	if a.TLS != nil {
		u.Scheme = "https"
	}
	return u.String()
}

// The console adds its cluster to the commands on its pages, because a shell may have another cluster as its default.

// namesCluster reports whether a word is a flag with which a command names its own nodes.
func namesCluster(word string) bool {
	return slices.Contains([]string{"--controllers", "--bootstrap-server", "--config", "--data", "--profile"}, word)
}

// aimAt returns a function that adds flags to a command line, unless the command lacks them or names a cluster itself.
func aimAt(flags []string) func(words []string) []string {
	if len(flags) == 0 {
		return nil
	}
	name := strings.TrimPrefix(flags[0], "--")
	accepts := map[string]bool{} // by command path; cobra's own search is not safe for concurrent use
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		accepts[cmd.CommandPath()] = cmd.Flag(name) != nil
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(Command())
	return func(words []string) []string {
		end, path := slices.Index(words, "skiff")+1, "skiff"
		for ; end > 0 && end < len(words) && words[end] != "--" && words[end] != ">"; end++ {
			if _, exists := accepts[path+" "+words[end]]; exists {
				path += " " + words[end]
			}
		}
		if !accepts[path] || slices.ContainsFunc(words[:end], namesCluster) {
			return words
		}
		return slices.Concat(words[:end], flags, words[end:])
	}
}
