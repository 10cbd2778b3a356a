package broker

import (
	"context"
	"testing"
	"time"
)

// waiting counts those who wait.
func (b *budget) waiting() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for el := b.waiters.Front(); el != nil; el = el.Next() {
		n += el.Value.(*queue).waiters.Len()
	}
	return n
}

// TestNobodyWaitsBehindACrowd: of a hundred connections that came first, one is served before a client of another address, or one that wants much less.
func TestNobodyWaitsBehindACrowd(t *testing.T) {
	const crowd, each = 100, 1 << 20
	for name, client := range map[string]struct {
		host string
		n    int64
	}{"another address": {"client", each}, "less": {"stranger", each / 10}} {
		t.Run(name, func(t *testing.T) {
			b := newBudget(4 * each)
			b.force(b.all)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			for range crowd {
				go func() { _ = b.take(ctx, "stranger", each) }() // they keep what they get
			}
			waitFor(t, func() bool { return b.waiting() == crowd })
			served := make(chan error, 1)
			go func() { served <- b.take(ctx, client.host, client.n) }()
			waitFor(t, func() bool { return b.waiting() == crowd+1 })
			b.give(2 * each)
			select {
			case err := <-served:
				if err != nil || b.waiting() != crowd-1 {
					t.Errorf("%v; %d of the crowd wait, want all but one", err, b.waiting())
				}
			case <-time.After(time.Minute):
				t.Fatal("the client waits behind the crowd")
			}
			cancel()
			waitFor(t, func() bool {
				b.mu.Lock()
				defer b.mu.Unlock()
				return b.waiters.Len() == 0 && len(b.queues) == 0
			})
		})
	}
}

// TestWhichSlowTransfersEnd: while memory is short, all end that hardly move, and of those that are merely slow one at a time.
func TestWhichSlowTransfersEnd(t *testing.T) {
	const size, all = 1 << 20, 50
	for moved, want := range map[int]int{0: all, size / 200: all, size / 20: 1, size / 5: 0} {
		b := newBudget(size)
		b.force(all * size)
		ended := 0
		for range all {
			tr := b.transfer(size)
			tr.looked = tr.looked.Add(-transferLook)
			if tr.move(moved); tr.tooSlow() {
				ended++
				b.gaveUp = b.gaveUp.Add(time.Hour) // it stays "just now", however slow this machine is
			}
		}
		if ended != want {
			t.Errorf("of %d transfers that moved %d bytes of %d, %d end; want %d", all, moved, size, ended, want)
		}
	}
}
