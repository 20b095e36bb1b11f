package inspect

import (
	"context"
	"fmt"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Usage returns the free space and the replica sizes that the brokers have reported to the active controller.
func (c *Cluster) Usage(ctx context.Context) (controller.UsageSnapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	usage := controller.UsageSnapshot{}
	for first := int32(0); ; {
		page, err := c.quorum.DescribeUsage(ctx, &controllerv1.DescribeUsageRequest{FirstBrokerId: first})
		if err == nil {
			err = usage.AddPage(page)
		}
		if err != nil {
			return nil, fmt.Errorf("read the disk usage of the brokers: %w", err)
		}
		if page.GetNextBrokerId() <= first {
			return usage, nil
		}
		first = page.GetNextBrokerId()
	}
}
