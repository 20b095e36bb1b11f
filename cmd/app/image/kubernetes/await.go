package kubernetes

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// awaitTimeout is Helm's default timeout. Without a limit, a Job could apply its file long after Helm has given up.
const awaitTimeout = 5 * time.Minute

// AwaitBrokers waits until the cluster can place new topics on the wanted number of brokers. read returns the metadata.
func AwaitBrokers(ctx context.Context, wanted int, read func() (*fsm.Image, error), logger hclog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	for {
		img, err := read()
		if err == nil {
			err = checkBrokers(img, wanted)
		}
		if err == nil {
			return nil
		}
		logger.Info("waiting for the brokers", "reason", err)
		if !sleep.For(ctx, retryInterval) {
			return exit.Failed("run `skiff doctor` in the admin pod, and then repeat the upgrade",
				"the cluster is not ready for the file: %v", err)
		}
	}
}

// checkBrokers wants all brokers registered, or new topics would miss some racks. One may be down, as in an update.
func checkBrokers(img *fsm.Image, wanted int) error {
	up := 0
	for id := firstBroker; id < firstBroker+wanted; id++ {
		b, ok := img.Broker(int32(id))
		if !ok {
			return fmt.Errorf("broker %d has not registered", id)
		}
		if !b.Fenced && !b.InControlledShutdown {
			up++
		}
	}
	if up < max(1, wanted-1) {
		return fmt.Errorf("only %d of %d brokers are up", up, wanted)
	}
	return nil
}
