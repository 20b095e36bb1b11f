package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/console"
	"github.com/skiffmq/skiff/cmd/app/console/login"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// consoleAccess holds the flags that say who may open the console.
type consoleAccess struct {
	console.Access
	certFile, keyFile string
}

func addConsoleAccess(flags *pflag.FlagSet) *consoleAccess {
	a := &consoleAccess{}
	flags.StringVar(&a.Users.SASL, "auth-sasl", "", "let the cluster's users log in with this `MECHANISM`: SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN")
	flags.StringVar(&a.Users.File, "auth-file", "", "let the users in this `FILE` log in; each line is NAME:BCRYPT_HASH[:CLIENT_FILE]")
	hosts := strings.FieldsFunc(os.Getenv("SKIFF_CONSOLE_ALLOWED_HOSTS"), func(c rune) bool { return c == ',' || c == ' ' })
	flags.StringSliceVar(&a.Hosts, "allowed-host", hosts, "serve these host `NAMES` besides localhost and IP addresses; needs a login (env SKIFF_CONSOLE_ALLOWED_HOSTS)")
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
		settings := tlsfiles.Config{Listener: "console", Key: tlsfiles.Source{File: a.keyFile}, Chain: tlsfiles.Source{File: a.certFile}, AllowDNChanges: true, AllowSANChanges: true}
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

// checkSASLListener fails if the cluster has no users. If the cluster is down, the console starts, and each login fails.
func checkSASLListener(ctx context.Context, cluster *inspect.Cluster, mechanism string) error {
	credentials, err := cluster.SASLCredentials(mechanism, "any", "any")
	if err != nil {
		return err
	}
	if _, err := cluster.ServersFor(ctx, credentials); errors.Is(err, inspect.ErrNoListener) {
		return exit.Usage("use --auth-file, or add such a listener and pass --controllers (docs/operate/security.md)", "--auth-sasl cannot check passwords: %v", err)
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
