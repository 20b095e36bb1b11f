package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// searchAddressesMax limits the addresses at which a restore or a recovery looks for the old quorum (I20).
const searchAddressesMax = 128

func (f *flow) addAddresses(addresses ...string) {
	for _, address := range addresses {
		if address != "" && !slices.Contains(f.addresses, address) && len(f.addresses) < searchAddressesMax {
			f.addresses = append(f.addresses, address)
		}
	}
}

// inspection is the response from one address. It has no InspectResponse if the node did not respond.
type inspection struct {
	*quorumv1.InspectResponse
	address string
	refused bool
}

// search asks all addresses concurrently for their status. With disks, each node that responds also reads its disk.
// Then search fails if a node or a new voter cannot do that, because it may be part of a majority, or have the best
// copy.
func (f *flow) search(ctx context.Context, addresses []string, disks bool) ([]inspection, error) {
	f.nodes.close() // a connection that is waiting to retry would repeat its last error without dialing
	list, errs := make([]inspection, len(addresses)), make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			list[i].address = address
			status, err := f.nodes.status(ctx, address) // fails sooner than Inspect, which needs time to read the disk
			switch {
			case err == nil && disks:
				list[i].InspectResponse, err = f.nodes.inspect(ctx, address, true)
			case err == nil:
				list[i].InspectResponse = &quorumv1.InspectResponse{Status: status}
			case !disks || !slices.Contains(addressesOf(f.voters), address):
				list[i].refused = client.DialFailureOf(err) == quorumv1.DialFailure_DIAL_FAILURE_REFUSED
				return
			}
			if err != nil {
				errs[i] = inspectFailed(address, err)
			}
		})
	}
	all.Wait()
	return list, errors.Join(append(errs, ctx.Err())...)
}

// running returns the status of each node of a cluster that responds. It tries all known addresses, and then the voters
// that the old members name.
func (f *flow) running(ctx context.Context, clusterID string) (found []*quorumv1.StatusResponse, err error) {
	for asked := 0; asked < len(f.addresses); {
		nodes, err := f.search(ctx, f.addresses[asked:], false)
		if err != nil {
			return nil, err
		}
		asked += len(nodes)
		for _, n := range nodes {
			s := n.GetStatus()
			if s.GetPlan().GetClusterId() != clusterID {
				continue
			}
			found = append(found, s)
			if recovery.IsOldMember(s, f.plan) {
				f.oldMembers = append(f.oldMembers, n.address)
				for _, v := range s.GetVoters() {
					f.addAddresses(v.GetAddress())
				}
			}
		}
	}
	return found, nil
}

// AskBroker asks a broker for the active controller, with Kafka's DescribeQuorum request. It returns the controller's
// node id, or -1 if the broker finds none. It must be safe for concurrent use.
type AskBroker func(ctx context.Context, clusterID string, broker *fsm.Broker) (controller int32, err error)

// brokersAtOnce limits the concurrent requests to brokers.
const brokersAtOnce = 128

// askBrokers returns a broker of img that reaches an active controller, or nil. A broker may see across a network
// partition that hides the quorum from the tool.
func (f *flow) askBrokers(ctx context.Context, img *fsm.Image, ask AskBroker) (*recovery.Sighting, error) {
	if ask == nil {
		return nil, nil
	}
	var failed []int32
	var lastErr error
	for brokers := range slices.Chunk(slices.Collect(img.Brokers()), brokersAtOnce) {
		controllers, errs := make([]int32, len(brokers)), make([]error, len(brokers))
		var all sync.WaitGroup
		for i, b := range brokers {
			all.Go(func() { controllers[i], errs[i] = ask(ctx, img.ClusterID(), b) })
		}
		all.Wait()
		for i, b := range brokers {
			if errs[i] != nil {
				failed, lastErr = append(failed, b.ID), errs[i]
			} else if controllers[i] >= 0 {
				return &recovery.Sighting{ClusterID: img.ClusterID(), Broker: b.ID, Controller: controllers[i]}, nil
			} else {
				f.brokersRunning = append(f.brokersRunning, b.ID)
			}
		}
	}
	if len(failed) > 0 && !slices.Equal(failed, f.brokersNotAsked) {
		f.brokersNotAsked = failed
		f.result.Warnings = append(f.result.Warnings, fmt.Sprintf("could not ask these brokers whether they reach the old quorum: %s (%v)", recovery.JoinIDs(failed), lastErr))
	}
	return nil, ctx.Err()
}
