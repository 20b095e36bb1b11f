package command

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// readCopy reads the data directory of a stopped quorum node or of a broker.
func readCopy(dir string) (bootstrap.Copy, error) {
	name := "directory " + dir
	if isDirectory(filepath.Join(dir, raftstore.DirName)) {
		return readQuorumCopy(name, dir)
	}
	from, err := readDirectory(dir)
	if err != nil {
		return bootstrap.Copy{}, err
	}
	id, err := brokerd.ReadNodeID(dir)
	if err != nil {
		id = recovery.NoBroker // a metadata log alone is a valid copy, but its broker still counts as absent
	}
	w := recovery.FromImage(name, id, from.image)
	if from.trouble != nil {
		w.Trouble = from.trouble.Error()
	}
	return bootstrap.Copy{Witness: w, Load: func(context.Context, int64) (*fsm.Image, error) { return from.image, nil }}, nil
}

func readQuorumCopy(name, dir string) (bootstrap.Copy, error) {
	state, err := raftstore.ReadDisk(dir)
	if err != nil {
		return bootstrap.Copy{}, err
	}
	summary, err := state.Summary(dir, nil)
	if err != nil {
		return bootstrap.Copy{}, err
	}
	w, err := recovery.FromDisk(name, summary)
	return bootstrap.Copy{Witness: w, Load: func(_ context.Context, next int64) (*fsm.Image, error) { return raftstore.ReadImageAt(dir, next) }}, err
}

// askBrokerTimeout exceeds the 2 s for which a broker waits for an unreachable quorum node.
const askBrokerTimeout = 4 * time.Second

// askBroker implements bootstrap.AskBroker. It tries each listener that has the protocol of the credentials.
func (f *finder) askBroker(ctx context.Context, clusterID string, b *fsm.Broker) (int32, error) {
	cfg, err := f.clientConfig()
	if err != nil {
		return -1, err
	}
	ask := func(address string) (int32, error) {
		ctx, cancel := context.WithTimeout(ctx, askBrokerTimeout)
		defer cancel()
		cl, err := cfg.DialBrokers([]string{address}, kgo.RequestTimeoutOverhead(askBrokerTimeout))
		if err != nil {
			return -1, err
		}
		defer cl.Close()
		return bootstrap.ControllerSeenBy(ctx, cl.SeedBrokers()[0], clusterID)
	}
	err = errors.New("no listener has the security.protocol of --command-config")
	for _, l := range b.Listeners {
		if l.SecurityProtocol != cfg.Credentials.ProtocolID() {
			continue
		}
		var controller int32
		if controller, err = ask(l.Address()); err == nil {
			return controller, nil
		}
	}
	return -1, err
}
