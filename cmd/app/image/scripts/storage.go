package scripts

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"os"
	"strings"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/internal/exit"
)

// storage is kafka-storage. It only stores its options, because a node prepares its directories at the first start.
func (c *call) storage(context.Context) error {
	var f env.Format
	file := c.flags.StringP("config", "c", "", "the node's properties `FILE`")
	id := c.flags.StringP("cluster-id", "t", "", "has no effect; the variable CLUSTER_ID sets the `ID`")
	users := c.flags.StringArrayP("add-scram", "S", nil,
		"create a user: `SCRAM-SHA-512=[name=NAME,password=PASSWORD]` (repeatable)")
	standalone := c.flags.BoolP("standalone", "s", false, "make this node the only voter")
	c.flags.StringVarP(&f.Voters, "initial-controllers", "I", "", "the `VOTERS`, as id@host:port:directory,...")
	c.flags.BoolP("no-initial-controllers", "N", false, "join an existing quorum")
	c.flags.BoolP("ignore-formatted", "g", false, "accepted; existing data is always kept")
	release := c.flags.StringP("release-version", "r", "", "has no effect; see `skiff feature`")
	features := c.flags.StringArrayP("feature", "f", nil, "has no effect; see `skiff feature`")
	if err := c.parse(); err != nil {
		return err
	}
	switch subcommand := strings.Join(c.flags.Args(), " "); subcommand {
	case "random-uuid":
		c.printf("%s\n", randomUUID())
		return nil
	case "info":
		return c.storageInfo(*file)
	case "format":
		if *id != cmp.Or(c.getenv("CLUSTER_ID"), c.getenv("KAFKA_CLUSTER_ID"), c.getenv("KAFKA_KRAFT_CLUSTER_ID")) {
			c.warn("--cluster-id has no effect; to choose the cluster id, set the variable CLUSTER_ID")
		}
		if *release != "" || len(*features) > 0 {
			c.warn("--release-version and --feature have no effect; `skiff feature list` shows the levels")
		}
		if *standalone {
			f.Voters = env.Standalone
		}
		return c.saveFormat(*file, f, *users)
	default:
		return c.unsupported("the subcommand is %q, want random-uuid, format or info", subcommand)
	}
}

// randomUUID never starts with a dash, which would look like an option.
func randomUUID() string {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // crypto/rand.Read never returns an error
	id[0] &= 0x7f
	return base64.RawURLEncoding.EncodeToString(id)
}

func (c *call) saveFormat(file string, f env.Format, users []string) error {
	for _, user := range users {
		mechanism, list, _ := strings.Cut(strings.Trim(user, `"' `), "=")
		fields := map[string]string{}
		err := splitConfigs(fields, strings.TrimSuffix(strings.TrimPrefix(list, "["), "]"))
		name, password := strings.Trim(fields["name"], `"`), strings.Trim(fields["password"], `"`)
		if err != nil || scramMechanisms[mechanism] == 0 || name == "" ||
			password == "" || strings.Contains(name, " ") || strings.Contains(user, "\n") {
			return exit.Failed("write SCRAM-SHA-512=[name=NAME,password=PASSWORD], or use `skiff user set`",
				"--add-scram needs a mechanism, a name and a password")
		}
		if len(fields) > 2 {
			c.warn("--add-scram uses only the name and the password; `skiff user set` has --iterations")
		}
		f.Users = append(f.Users, mechanism+" "+name+" "+password)
	}
	if f.Voters != "" || len(f.Users) > 0 {
		v, err := c.serverVariables(file, nil)
		if err != nil {
			return err
		}
		if err := f.Save(cmp.Or(c.root, "/"), v.environ()); err != nil {
			return err
		}
	}
	c.printf("Formatting is left to the first start.\n")
	return nil
}

// storageInfo fails until the node has started once. Scripts use it to decide whether to format.
func (c *call) storageInfo(file string) error {
	v, err := c.serverVariables(file, nil)
	if err != nil {
		return err
	}
	node, err := env.Load(cmp.Or(c.root, "/"), v.environ())
	if err != nil {
		return err
	}
	dirs, clusterID := []string{}, ""
	if node.Broker == nil {
		dirs = append(dirs, node.Quorum.DataDir)
	} else if dirs = node.Broker.LogDirs; logdir.StoredClusterID(dirs) != "" {
		clusterID = "cluster.id=" + logdir.StoredClusterID(dirs) + ", "
	}
	if _, err := os.Stat(dirs[0]); err != nil {
		c.printf("Found problem:\n  %s is not formatted.\n\n", dirs[0])
		return errSilent
	}
	c.printf("Found log directory:\n  %s\n\nFound metadata: {%snode.id=%d, version=1}\n\n",
		strings.Join(dirs, "\n  "), clusterID, node.Nodes()[0].NodeID)
	return nil
}
