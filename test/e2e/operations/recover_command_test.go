package operations

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/test/harness"
)

func TestInterruptedRecoveryIsAbandoned(t *testing.T) {
	t.Parallel()
	o := &operator{site: newSite(t)}
	o.initQuorum("")
	o.signal("c2", syscall.SIGKILL)
	o.signal("c3", syscall.SIGKILL)
	harness.Eventually(t, patience, "a recovery is prepared", o.prepareRecovery)

	const abandon = "skiff quorum recover --voters 101@c1.example:9093 --abandon"
	o.expect(o.run(abandon+" --dry-run"), `101 +(no|false)`)
	o.expect(o.run(abandon), `101 +(yes|true)`)
	o.expect(o.run(abandon), "no recovery is prepared")
	o.start("c2")
	o.start("c3")
	o.awaitVoters("c1", "c2", "c3")
}

// prepareRecovery interrupts a recovery of node 101 just before the commit. It fails while that node still leads.
func (o *operator) prepareRecovery() error {
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	options := bootstrap.Options{Progress: func(line string) {
		if strings.HasPrefix(line, "committing") {
			cancel()
		}
	}}
	survivor := []bootstrap.Voter{{NodeID: 101, Address: o.address("c1")}}
	_, err := bootstrap.Recover(ctx, survivor, bootstrap.Recovery{Lost: []int32{102, 103}}, options)
	if err == nil {
		o.t.Fatal("the recovery was not interrupted")
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	return err
}
