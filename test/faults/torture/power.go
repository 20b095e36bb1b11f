package torture

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// cutPower ends nodes at one moment, and leaves on their disks only what was synced. It pauses them first, so that no
// process sees its disk fail. It unplugs them too, because a machine without power does not close its connections.
func (s *system) cutPower(ctx context.Context, names ...string) error {
	for _, step := range []func(name string) error{
		func(name string) error { return s.do(ctx, name, localcluster.Pause) },
		func(name string) error { return s.do(ctx, name, localcluster.Isolate) },
		func(name string) error { return s.disks[name].Fail() },
		func(name string) error { return s.do(ctx, name, localcluster.Kill) },
		func(name string) error { return s.disks[name].Reboot() },
	} {
		for _, name := range names {
			if err := step(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// powerOn starts a node after cutPower.
func (s *system) powerOn(ctx context.Context, name string) error {
	return errors.Join(s.do(ctx, name, localcluster.Heal), s.do(ctx, name, localcluster.Restart))
}

// cutPower cuts the power of nodes, and starts them one after the other during the time of the fault. So an election
// can start before the replica with the longest log is back.
func (n *nemesis) cutPower(ctx context.Context, names []string, f Fault) error {
	if err := n.system.cutPower(ctx, names...); err != nil {
		return err
	}
	var err error
	for _, name := range names {
		rest(ctx, f.For/time.Duration(len(names)))
		err = errors.Join(err, n.system.powerOn(ctx, name))
	}
	for _, name := range names {
		err = errors.Join(err, n.system.awaitReady(ctx, name))
	}
	return err
}

// blackedOut returns the brokers of a Blackout: first, and the ones that follow it.
func (n *nemesis) blackedOut(first string, f Fault) []string {
	brokers := n.system.ofRole(localcluster.Broker)
	at := slices.IndexFunc(brokers, func(b localcluster.Node) bool { return b.Name == first })
	names := make([]string, f.Brokers)
	for i := range names {
		names[i] = brokers[(at+i)%len(brokers)].Name
	}
	return names
}
