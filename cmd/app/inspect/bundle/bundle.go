// Package bundle collects the state of a cluster into one archive, for a bug report or a colleague.
//
// It contains no secret, because it reads only from sources that never send one: the public metadata, the history,
// Kafka's Describe requests and the admin ports. A part that cannot be read is listed, and does not stop the others.
package bundle

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// fileBytesMax and totalBytesMax limit the sizes before compression. 10,000 partitions take about 10 MiB.
	fileBytesMax, totalBytesMax = 32 << 20, 256 << 20
	// nodesAtOnce limits the nodes that are read concurrently, and so the memory.
	nodesAtOnce = 16
	// directory is the top of the archive.
	directory = "skiff-bundle/"
)

// Options says where to collect from.
type Options struct {
	// Cluster configures the requests. Its Timeout limits the whole collection.
	Cluster inspect.Config
	// Admins are the admin ports, as host:port or as a URL. Without them, the default ports of all known hosts are tried.
	Admins []string
	// AdminToken is the bearer token of the admin ports, or empty.
	AdminToken string
	// Progress, if set, receives the number of finished and of known parts.
	Progress func(done, total int)
}

// Manifest lists the contents of a bundle. It is the file manifest.json of the archive.
type Manifest struct {
	Created string `json:"created"`
	// Version is the version of the tool.
	Version   string `json:"version"`
	ClusterID string `json:"cluster_id"`
	// Files and Missing are sorted by name.
	Files   []File    `json:"files"`
	Missing []Missing `json:"missing"`
}

// File is one file of the archive.
type File struct {
	Name  string `json:"name"`
	Bytes int    `json:"bytes"`
	// Warnings say what the file lacks.
	Warnings []string `json:"warnings,omitempty"`
}

// Missing is a part that could not be collected.
type Missing struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// collector holds the state of one collection.
type collector struct {
	Options
	cluster *inspect.Cluster
	start   time.Time
	// store has the certificates for admin ports with TLS. It may be nil.
	store *tlsfiles.Store

	// mu guards the following.
	mu       sync.Mutex
	manifest Manifest
	// archive writes to memory. room is how many more bytes it may take, and err is its first error.
	archive     *tar.Writer
	room        int
	err         error
	done, total int
}

// Collect returns a gzip-compressed tar archive and its manifest. It does not fail if the cluster is broken.
func Collect(ctx context.Context, o Options) ([]byte, Manifest, error) {
	return collect(ctx, o, totalBytesMax)
}

func collect(ctx context.Context, o Options, bytesMax int) ([]byte, Manifest, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Cluster.Timeout)
	defer cancel()
	o.Cluster.Timeout /= 3 // for each part, so that a dead quorum leaves time for the nodes
	var data bytes.Buffer
	compressed := gzip.NewWriter(&data)
	c := &collector{
		Options: o, cluster: inspect.New(o.Cluster), start: time.Now(), archive: tar.NewWriter(compressed), room: bytesMax,
		store: cmp.Or(o.Cluster.Credentials.QuorumTLS, o.Cluster.Credentials.BrokerTLS),
	}
	c.manifest = Manifest{Created: c.start.UTC().Format(time.RFC3339), Version: o.Cluster.Version, Files: []File{}, Missing: []Missing{}}
	found := c.readCluster(ctx)
	c.manifest.ClusterID = found.clusterID
	c.readNodes(ctx, found)
	c.cluster.Close()

	slices.SortFunc(c.manifest.Files, func(a, b File) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(c.manifest.Missing, func(a, b Missing) int { return cmp.Compare(a.Name, b.Name) })
	manifest, err := json.MarshalIndent(c.manifest, "", "  ")
	c.write("manifest.json", manifest)
	if err := errors.Join(err, c.err, c.archive.Close(), compressed.Close()); err != nil {
		return nil, c.manifest, fmt.Errorf("write the archive: %w", err)
	}
	return data.Bytes(), c.manifest, nil
}

// run runs the parts, at most limit of them at a time. Each gets its own time limit.
func (c *collector) run(ctx context.Context, limit int, parts []func(context.Context)) {
	c.advance(0, len(parts))
	var all sync.WaitGroup
	slots := make(chan struct{}, limit)
	for _, part := range parts {
		slots <- struct{}{}
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, c.Cluster.Timeout)
			defer cancel()
			part(ctx)
			c.advance(1, 0)
			<-slots
		})
	}
	all.Wait()
}

func (c *collector) advance(done, more int) {
	c.mu.Lock()
	c.done, c.total = c.done+done, c.total+more
	done, total := c.done, c.total
	c.mu.Unlock()
	if c.Progress != nil {
		c.Progress(done, total)
	}
}

// add stores a file, or lists it as missing if err is not nil or the file is too large. It ignores a name that it has
// stored before, because a part may be retried, and two addresses may lead to one node.
func (c *collector) add(file File, data []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case slices.ContainsFunc(c.manifest.Files, func(f File) bool { return f.Name == file.Name }):
		return
	case err != nil:
	case len(data) > fileBytesMax:
		err = fmt.Errorf("it is larger than %d MiB", fileBytesMax>>20)
	case len(data) > c.room:
		err = errors.New("the bundle has reached its size limit")
	}
	c.manifest.Missing = slices.DeleteFunc(c.manifest.Missing, func(m Missing) bool { return m.Name == file.Name })
	if err != nil {
		c.manifest.Missing = append(c.manifest.Missing, Missing{Name: file.Name, Reason: err.Error()})
		return
	}
	file.Bytes, c.room = len(data), c.room-len(data)
	c.manifest.Files = append(c.manifest.Files, file)
	c.write(file.Name, data)
}

func (c *collector) write(name string, data []byte) {
	err := c.archive.WriteHeader(&tar.Header{Name: directory + name, Mode: 0o600, Size: int64(len(data)), ModTime: c.start.Truncate(time.Second)})
	if err == nil {
		_, err = c.archive.Write(data)
	}
	c.err = cmp.Or(c.err, err)
}

// jsonPart returns a part that stores the result of a call as JSON.
func jsonPart[T any](c *collector, name string, call func(context.Context) (inspect.Result[T], error)) func(context.Context) {
	return func(ctx context.Context) {
		var data []byte
		r, err := call(ctx)
		if err == nil {
			data, err = json.MarshalIndent(r.Value, "", "  ")
		}
		c.add(File{Name: name, Warnings: r.Warnings}, data, err)
	}
}

// changesMax keeps the history within fileBytesMax. A change takes about 600 bytes.
const changesMax = 30_000

// members holds the nodes that the cluster has named. Each field may be empty.
type members struct {
	clusterID string
	quorum    []inspect.Node
	brokers   []inspect.Broker
}

// readCluster stores the data that the commands of the same names print.
func (c *collector) readCluster(ctx context.Context) (found members) {
	var servedID string
	parts := append(c.brokerParts(&found, &servedID),
		jsonPart(c, "doctor.json", func(ctx context.Context) (r inspect.Result[*doctor.Report], err error) {
			r.Value, err = doctor.Examine(ctx, c.cluster)
			return r, err
		}),
		jsonPart(c, "quorum.json", func(ctx context.Context) (r inspect.Result[doctor.Quorum], err error) {
			r.Value, err = doctor.ExamineQuorum(ctx, c.cluster)
			found.quorum, found.clusterID = r.Value.Nodes, r.Value.ClusterID
			return r, err
		}),
		jsonPart(c, "reassignments.json", func(ctx context.Context) (inspect.Result[[]inspect.Move], error) { return c.cluster.Moves(ctx, "") }),
		jsonPart(c, "history.json", c.history),
	)
	c.run(ctx, len(parts), parts)
	// brokers keep serving without a quorum
	if c.cluster.HasQuorum() && len(found.brokers) == 0 && len(c.Cluster.Brokers) > 0 {
		onlyBrokers := c.Cluster
		onlyBrokers.Controllers = nil
		c.cluster.Close()
		c.cluster = inspect.New(onlyBrokers)
		parts = c.brokerParts(&found, &servedID)
		c.run(ctx, len(parts), parts)
	}
	found.clusterID = cmp.Or(found.clusterID, servedID)
	return found
}

// brokerParts returns the parts that also work with only the addresses of brokers.
func (c *collector) brokerParts(found *members, clusterID *string) []func(context.Context) {
	return []func(context.Context){
		jsonPart(c, "brokers.json", func(ctx context.Context) (inspect.Result[[]inspect.Broker], error) {
			r, err := c.cluster.Brokers(ctx, "")
			found.brokers = r.Value
			return r, err
		}),
		jsonPart(c, "topics.json", func(ctx context.Context) (inspect.Result[[]inspect.Topic], error) { return c.topics(ctx, clusterID) }),
		jsonPart(c, "groups.json", groups.NewMonitor(c.cluster, nil).List),
		jsonPart(c, "transactions.json", func(ctx context.Context) (inspect.Result[[]txn.ListedTransaction], error) {
			return txn.List(ctx, c.cluster, nil)
		}),
	}
}

// topics prefers the quorum's metadata, which is there even if all brokers are down. Without a quorum it asks the
// brokers, and also sets the cluster id.
func (c *collector) topics(ctx context.Context, clusterID *string) (r inspect.Result[[]inspect.Topic], err error) {
	if !c.cluster.HasQuorum() {
		if _, err := c.cluster.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
			served, err := admin.BrokerMetadata(ctx)
			*clusterID = served.Cluster
			return err
		}); err != nil {
			return r, err
		}
		return c.cluster.DescribeTopics(ctx, nil)
	}
	img, err := c.cluster.ImageAt(ctx, "")
	if err != nil {
		return r, err
	}
	r.Value = []inspect.Topic{}
	for t := range img.Value.Topics() {
		r.Value = append(r.Value, inspect.TopicOf(img.Value, t))
	}
	if r.Warnings, err = c.cluster.MeasureTopics(ctx, img.Value, r.Value); err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("offsets and sizes are missing: ", err))
	}
	r.Warnings = append(r.Warnings, img.Warnings...)
	return r, nil
}

func (c *collector) history(ctx context.Context) (inspect.Result[[]inspect.Change], error) {
	h, err := c.cluster.History(ctx, &quorumv1.HistoryRequest{})
	r := inspect.Result[[]inspect.Change]{Value: h.Value.Changes, Warnings: append(h.Warnings, h.Value.Notes...)}
	if older := len(r.Value) - changesMax; older > 0 {
		r.Value, r.Warnings = r.Value[older:], append(r.Warnings, fmt.Sprintf("%d older changes are left out", older))
	}
	return r, err
}

// dynamicConfigs returns a part with a broker's response to DescribeConfigs, which includes the dynamic configs.
func (c *collector) dynamicConfigs(id int32) func(context.Context) {
	return jsonPart(c, fmt.Sprintf("broker-%d/dynamic-config.json",
		id), func(ctx context.Context) (r inspect.Result[[]inspect.ConfigValue], err error) {
		r.Warnings, err = c.cluster.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
			results, err := admin.DescribeBrokerConfigs(ctx, id)
			if err != nil {
				return err
			}
			described, err := results.On(fmt.Sprint(id), func(r *kadm.ResourceConfig) error { return r.Err })
			r.Value = inspect.ConfigValuesOf(described)
			return err
		})
		return r, err
	})
}
