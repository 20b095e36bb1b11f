package inspect

import (
	"context"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Balance is the state of the controller's balancer.
type Balance struct {
	// Mode is balance.mode.
	Mode string `json:"mode"`
	// Waiting says why no move starts now.
	Waiting string `json:"waiting,omitempty"`
	// Problems say why a removal or a repair cannot finish.
	Problems []string `json:"problems"`
	// Running counts all reassignments in progress.
	Running    int32       `json:"running"`
	Departures []Departure `json:"departures"`
	Plan       BalancePlan `json:"plan"`
}

// Departure is a broker that the balancer empties.
type Departure struct {
	Broker int32 `json:"broker"`
	// Removing is false for a dead broker, which stays registered.
	Removing bool      `json:"removing"`
	Since    time.Time `json:"since"`
	// Replicas and Bytes are what the broker still has.
	Replicas int32 `json:"replicas"`
	Bytes    int64 `json:"bytes"`
}

// String describes the departure in a sentence.
func (d Departure) String() string {
	what := "is dead and is being replaced"
	if d.Removing {
		what = "is being removed"
	}
	return fmt.Sprintf("broker %d %s: %s (%s) left",
		d.Broker, what, human.Count(int(d.Replicas), "replica"), human.Bytes(d.Bytes))
}

// BalancePlan lists moves. Moves has only the first of them if there are many.
type BalancePlan struct {
	Moves    []PlannedMove `json:"moves"`
	NumMoves int32         `json:"num_moves"`
	Bytes    int64         `json:"bytes"`
	// CountsOnly is set if the plan counts replicas, because a broker has reported no sizes.
	CountsOnly bool `json:"counts_only"`
}

// PlannedMove is one move of a plan, with its reason.
type PlannedMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"`
	Code      string  `json:"code"`
	Reason    string  `json:"reason"`
}

// BalancePlanOf converts a plan, which may be nil.
func BalancePlanOf(p *controllerv1.BalancePlan) BalancePlan {
	plan := BalancePlan{Moves: []PlannedMove{}, NumMoves: p.GetNumMoves(), Bytes: p.GetBytes(), CountsOnly: p.GetCountsOnly()}
	for _, m := range p.GetMoves() {
		plan.Moves = append(plan.Moves, PlannedMove{
			Topic: m.GetTopic(), Partition: m.GetPartitionId(), From: m.GetFrom(), To: m.GetTo(), Bytes: m.GetBytes(),
			Code: m.GetReason().GetCode(), Reason: m.GetReason().GetText(),
		})
	}
	return plan
}

// String returns for example "3 moves, 1.2 GiB to copy".
func (p BalancePlan) String() string {
	if p.CountsOnly {
		return human.Count(int(p.NumMoves), "move") + ", by the number of replicas, because not all brokers report sizes"
	}
	return fmt.Sprintf("%s, %s to copy", human.Count(int(p.NumMoves), "move"), human.Bytes(p.Bytes))
}

// BalanceOf converts the controller's response.
func BalanceOf(resp *controllerv1.DescribeBalanceResponse) Balance {
	b := Balance{
		Mode: resp.GetMode(), Waiting: resp.GetWaiting(),
		Problems: append([]string{}, resp.GetProblems()...), Running: resp.GetRunning(),
		Departures: []Departure{}, Plan: BalancePlanOf(resp.GetPlan()),
	}
	for _, d := range resp.GetDepartures() {
		b.Departures = append(b.Departures, Departure{
			Broker: d.GetBrokerId(), Removing: d.GetRemoving(),
			Since: time.UnixMilli(d.GetSinceMs()).UTC(), Replicas: d.GetReplicas(), Bytes: d.GetBytes(),
		})
	}
	return b
}

// Balance returns the balancer's state with its latest plan, which may be some seconds old.
func (c *Cluster) Balance(ctx context.Context) (Balance, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	resp, err := c.quorum.DescribeBalance(ctx, &controllerv1.DescribeBalanceRequest{})
	if err != nil {
		return Balance{}, fmt.Errorf("read the state of the balancer: %w", err)
	}
	return BalanceOf(resp), nil
}
