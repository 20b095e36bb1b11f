package restore

import (
	"bufio"
	"context"
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// readWitness reads the argument of --witness: a snapshot file, or the data directory of a stopped quorum node or of
// a broker. Only a recovery needs a node's Raft state. A restore does not read it, so damage there costs it no witness.
func readWitness(name, path string, withRaftState bool) (bootstrap.Copy, error) {
	if !isDirectory(path) {
		f, err := os.Open(path)
		if err != nil {
			return bootstrap.Copy{}, err
		}
		defer f.Close()
		img, err := fsm.ReadSnapshot(bufio.NewReaderSize(f, 1<<20))
		if err != nil {
			return bootstrap.Copy{}, err
		}
		return copyOf(name, recovery.NoBroker, img), nil
	}
	from, err := readDirectory(path)
	if err != nil {
		return bootstrap.Copy{}, err
	}
	if from.raft != nil && withRaftState {
		summary, err := from.raft.Summary(path, nil)
		if err != nil {
			return bootstrap.Copy{}, err
		}
		w, err := recovery.FromDisk(name, summary)
		w.AddImage(from.image)
		return bootstrap.Copy{Witness: w, Load: func(_ context.Context, next int64) (*fsm.Image, error) { return raftstore.ReadImageAt(path, next) }}, err
	}
	id, err := logdir.ReadNodeID(path)
	if err != nil {
		id = recovery.NoBroker // a metadata log alone is a valid copy, but its broker still counts as absent
	}
	found := copyOf(name, id, from.image)
	if from.trouble != nil {
		found.Trouble = from.trouble.Error()
	}
	return found, nil
}

func copyOf(name string, broker int32, img *fsm.Image) bootstrap.Copy {
	return bootstrap.Copy{Witness: recovery.FromImage(name, broker,
		img), Load: func(context.Context, int64) (*fsm.Image, error) { return img, nil }}
}

const omitWitnessFix = "omit this witness or use another one; nothing was changed"

// askBrokerTimeout exceeds the 2 s for which a broker waits for an unreachable quorum node.
const askBrokerTimeout = 4 * time.Second

func brokerAsker(s *session.Session) bootstrap.AskBroker {
	return func(ctx context.Context, clusterID string, b *fsm.Broker) (int32, error) {
		return askBroker(ctx, s, clusterID, b)
	}
}

// askBroker implements bootstrap.AskBroker. It tries each listener that has the protocol of the credentials.
func askBroker(ctx context.Context, s *session.Session, clusterID string, b *fsm.Broker) (int32, error) {
	cfg, err := s.ClientConfig()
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
