package torture

import (
	"context"
	"errors"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// cut injects a network fault at a node, and then heals it.
func (n *nemesis) cut(ctx context.Context, name string, f Fault) error {
	var err error
	if f.Kind == Isolate {
		err = n.system.do(ctx, name, localcluster.Isolate)
	} else {
		err = n.system.drop(name, n.ends(name, f), f.Way)
	}
	if err == nil {
		rest(ctx, f.For)
	}
	if err := errors.Join(err, n.system.do(context.WithoutCancel(ctx), name, localcluster.Heal)); err != nil {
		return err
	}
	return n.system.awaitReady(ctx, name)
}

// ends returns the peers that a network fault disconnects from the node.
func (n *nemesis) ends(name string, f Fault) []string {
	var others []string
	for _, node := range n.system.nodes {
		if node.Name != name {
			others = append(others, node.Name)
		}
	}
	if f.Kind == CutLink {
		return []string{others[f.Other%len(others)]}
	}
	return others
}

// drop discards packets between a node and the given others.
func (s *system) drop(name string, others []string, way Way) error {
	for _, other := range others {
		if way != Inbound {
			if err := s.wires.Drop(name, other); err != nil {
				return err
			}
		}
		if way != Outbound {
			if err := s.wires.Drop(other, name); err != nil {
				return err
			}
		}
	}
	return nil
}
