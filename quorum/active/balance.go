package active

import (
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/invariants"
	"github.com/skiffmq/skiff/quorum/controller"
)

// balancing runs the rounds of a [controller.Balancer], one at a time.
type balancing struct {
	state *controller.Balancer
	// round is the id of the round under way, or 0. A new claim abandons it.
	round uint64
}

// maybeBeginBalanceRound is called at every tick.
func (c *Core) maybeBeginBalanceRound() {
	if c.balance.round != 0 {
		return
	}
	c.nextID++
	round := c.nextID
	c.balance.round = round
	c.submitInternal("Balance", withoutRequest(controller.CheckBalance), func(out Outcome) {
		if in, _ := out.Reply.(*controller.BalanceInput); in != nil && c.balance.round == round {
			c.emit(PlanBalance{ID: round, Input: in})
		} else {
			c.endBalanceRound(round)
		}
	})
}

func (c *Core) onBalancePlanned(ev BalancePlanned) {
	if ev.Err != nil {
		c.log(hclog.Error, "the balancer failed to plan", "error", ev.Err)
	}
	if ev.Err != nil || ev.ID != c.balance.round || !c.active() {
		c.endBalanceRound(ev.ID)
		return
	}
	c.submitInternal("Balance", withoutRequest(ev.Plan.StartMoves), func(out Outcome) {
		if n, _ := out.Reply.(int); n > 0 {
			c.counts.BalanceMoves += uint64(n)
			c.log(hclog.Info, "balancer started moves", "moves", n, "metadata_offset", out.MetadataOffset)
		}
		c.endBalanceRound(ev.ID)
	})
}

func (c *Core) endBalanceRound(round uint64) {
	if c.balance.round == round {
		c.balance.round = 0
	}
}

// Run makes the plan. A panic becomes an error, so that a bug in the planner cannot stop the controller.
func (p PlanBalance) Run() (ev BalancePlanned) {
	defer func() {
		if r := recover(); r != nil {
			invariants.Repanic(r)
			ev = BalancePlanned{ID: p.ID, Err: fmt.Errorf("panic: %v", r)}
		}
	}()
	plan, err := p.Input.Plan()
	return BalancePlanned{ID: p.ID, Plan: plan, Err: err}
}
