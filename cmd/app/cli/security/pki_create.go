package security

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
)

func (p *pkiFlags) create() *cobra.Command {
	var o pki.CreateOptions
	var controllers, brokers, combined, clients []string
	cmd := &cobra.Command{
		Use: "create", Short: "Create a CA, and certificates for nodes and clients", Args: session.NoArgs,
		Long: `Create a CA, and a directory with a certificate and configuration files for each node and client.
The client "admin" is always created. It is the super user that initialises the quorum.

List every name and address by which a node is reached, separated by "+". To add nodes or clients,
run the command again: it never changes an existing certificate.`,
		Example: `  skiff pki create --name prod --controllers 101@c1,102@c2,103@c3 --brokers 1@b1,2@b2 --node-dir /etc/skiff
  skiff pki create --brokers 3@b3+b3.example.com+10.0.0.3 --clients alice`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Holders, err = parseHolders(controllers, brokers, combined, clients); err != nil {
				return err
			}
			if _, err := os.Stat(p.dir.Path("", pki.CAFile)); os.IsNotExist(err) && o.Cluster == "" {
				return exit.Usage("pass --name to create a CA, or --out to use an existing one", "there is no CA in %s", p.dir)
			}
			created, err := p.dir.Create(o, time.Now())
			if err != nil {
				return pkiError(err)
			}
			if len(created) == 0 {
				return p.report(cmd, "all certificates exist, nothing changed")
			}
			return p.report(cmd, fmt.Sprintf("created %s\ngive each node and client its own directory; keep %s off the nodes", strings.Join(created, ", "), p.dir.Path("", pki.CAKeyFile)))
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Cluster, "name", "", "`NAME` of the cluster; nodes reject certificates with another name (required for a new CA)")
	f.StringSliceVar(&controllers, "controllers", nil, "quorum nodes, as `ID@HOST+HOST,...`")
	f.StringSliceVar(&brokers, "brokers", nil, "brokers, as `ID@HOST+HOST,...`")
	f.StringSliceVar(&combined, "combined", nil, "containers that have both roles, as `ID@HOST+HOST,...`")
	f.StringSliceVar(&clients, "clients", nil, "`NAMES` of clients; the principal of alice is User:CN=alice")
	f.StringVar(&o.NodeDir, "node-dir", "", "`DIRECTORY` where each node will have its files; used in security.properties (default: the last value given, or where they are created)")
	return cmd
}

func parseHolders(controllers, brokers, combined, clients []string) (holders []pki.Holder, err error) {
	for i, text := range slices.Concat(controllers, brokers, combined) {
		number, names, found := strings.Cut(text, "@")
		id, err := strconv.ParseUint(number, 10, 31)
		if !found || err != nil {
			return nil, exit.Usage("write for example --brokers 1@b1,2@b2+10.0.0.2", "node %q is not ID@HOST", text)
		}
		hosts := strings.Split(names, "+")
		for j, address := range hosts {
			if host, _, err := net.SplitHostPort(address); err == nil { // so that the value of --voters works too
				hosts[j] = host
			}
		}
		node := pki.Combined
		if i < len(controllers) {
			node = pki.Controller
		} else if i < len(controllers)+len(brokers) {
			node = pki.Broker
		}
		holders = append(holders, node(int32(id), hosts...))
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(clients, pki.Admin)))) {
		holders = append(holders, pki.Client(name))
	}
	for _, h := range holders {
		if err := h.Validate(); err != nil {
			return nil, exit.Usage("skiff pki create --help", "%v", err)
		}
	}
	return holders, nil
}
