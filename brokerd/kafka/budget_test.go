package kafka

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// originNumber is the address 10.0.0.n.
func originNumber(n byte) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, n}), 32)
}

func TestBudgetWaitEndsWithItsContext(t *testing.T) {
	b := newBudget(10)
	first, second := b.open(originNumber(1)), b.open(originNumber(2))
	if err := first.grow(t.Context(), 25); err != nil { // one lease may exceed the budget
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := second.grow(ctx, 11); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	first.release()
	second.release()
	if err := b.open(originNumber(3)).grow(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	if b.inUse() != 5 || len(b.waiting) != 0 {
		t.Fatalf("%d bytes are held, %d leases wait", b.inUse(), len(b.waiting))
	}
}

func TestOneAddressCannotTakeTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(100)
		ctx, cancel := context.WithCancel(t.Context())
		var greedy sync.WaitGroup
		for range 20 {
			greedy.Go(func() {
				l := b.open(originNumber(1))
				defer l.release()
				if l.grow(ctx, 10) == nil {
					<-ctx.Done()
				}
			})
		}
		synctest.Wait()
		for range 5 {
			if !b.open(originNumber(2)).growNow(10) {
				t.Fatalf("no room for another address, %d bytes are held", b.inUse())
			}
		}
		cancel()
		greedy.Wait()
		if b.inUse() != 50 {
			t.Fatalf("%d bytes are held", b.inUse())
		}
	})
}

// Frames of any size must all complete, and at most one may exceed the budget.
func TestHalfReadFramesNeverWaitForEachOther(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			const total, most = 1000, 800
			b := newBudget(total)
			var frames sync.WaitGroup
			for i := range 40 {
				dice := rand.New(rand.NewPCG(seed, uint64(i)))
				frames.Go(func() {
					l := b.open(originNumber(byte(dice.IntN(3))))
					defer l.release()
					size := 1 + dice.Int64N(most)
					for left := size; left > 0; {
						piece := 1 + dice.Int64N(left)
						if err := l.grow(t.Context(), piece); err != nil {
							t.Errorf("seed %d: %v", seed, err)
							return
						}
						if held := b.inUse(); held > total+most {
							t.Errorf("seed %d: %d bytes are held", seed, held)
						}
						time.Sleep(time.Duration(dice.IntN(1000)) * time.Millisecond)
						left -= piece
					}
				})
			}
			frames.Wait() // synctest fails the test on a deadlock
			if b.inUse() != 0 || len(b.byOrigin) != 0 || b.exempt != nil {
				t.Fatalf("seed %d: left over: %+v", seed, b)
			}
		})
	}
}

// grow acquires n more bytes. It blocks until they are available or ctx is done.
func (l *lease) grow(ctx context.Context, n int64) error {
	if l.growNow(n) {
		return nil
	}
	return l.await(ctx)
}
