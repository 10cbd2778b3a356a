package transport

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

func TestOffsetCommitsGoAtOnceToAQuorumAndToThoseWhoWait(t *testing.T) {
	for name, c := range map[string]struct {
		followers string
		waiting   []id.DirectoryID
		syncs     map[rune]time.Duration
		want      string
	}{
		"the leader's client":      {"bc", nil, nil, "b"},
		"a follower's client":      {"bc", []id.DirectoryID{"c"}, nil, "c"},
		"five voters":              {"bcde", []id.DirectoryID{"e"}, nil, "be"},
		"a non-voter's client":     {"nbc", []id.DirectoryID{"n"}, nil, "nb"},
		"a sole voter":             {"n", nil, nil, ""},
		"a release with no stream": {"bo", nil, nil, "o"},
		"the quicker follower":     {"bc", nil, map[rune]time.Duration{'b': time.Millisecond}, "c"},
		"a slower one that waits":  {"bc", []id.DirectoryID{"b"}, map[rune]time.Duration{'b': time.Millisecond}, "bc"},
		"a slow disk":              {"bc", nil, map[rune]time.Duration{'c': quickAck}, "bc"},
	} {
		withGroup(t, c.followers, func(g *group) {
			for f, d := range c.syncs {
				g.followers[f].sync.Store(int64(d))
			}
			g.warmUp()
			g.commitOffset(c.waiting...)
			got := strings.Map(func(f rune) rune {
				if g.received(f) == "" {
					return -1
				}
				return f
			}, c.followers)
			if got != c.want {
				t.Errorf("%s: %q got the entry at once, want %q", name, got, c.want)
			}
		})
	}
}

func TestDeferredEntriesAndCommitsFollowInABatch(t *testing.T) {
	withGroup(t, "bcde", func(g *group) {
		g.warmUp()
		for range 3 {
			g.commitOffset("e")
		}
		g.expect("the waiting follower", 'e', "37+1@37 38+0@38 38+1@38 39+0@39 39+1@39 40+0@40")
		g.expect("the rest of the quorum", 'b', "37+1@37 38+1@38 39+1@39")
		g.expect("another follower", 'c', "")
		time.Sleep(maxDeferral - 6*roundTrip + memnet.Latency)
		g.expect("another follower, later", 'c', "37+3@40")
		time.Sleep(roundTrip) // the first commit followed its entry by that much
		g.expect("the rest of the quorum, later", 'b', "40+0@40")
	})
}

func TestAnotherEntryEndsTheDeferral(t *testing.T) {
	withGroup(t, "bc", func(g *group) {
		g.warmUp()
		g.commitOffset("b")
		g.leader.MayDefer([]byte{1}, nil) // its proposal fails
		g.store([]byte{1})
		time.Sleep(roundTrip)
		g.commit()
		time.Sleep(roundTrip)
		g.expect("the other entry", 'c', "37+2@38 39+0@39")
		began := time.Now()
		if g.followers['c'].AwaitDeferred(); time.Since(began) > 0 {
			t.Errorf("a read waited for %v", time.Since(began))
		}
	})
}

func TestHungFollowerDelaysOnlyOneOffsetCommit(t *testing.T) {
	withGroup(t, "bc", func(g *group) {
		g.followers['c'].sync.Store(int64(time.Millisecond))
		g.warmUp()
		g.followers['b'].sync.Store(int64(time.Hour))
		g.commitOffset()
		time.Sleep(maxDeferral + time.Millisecond)
		g.expect("after the deferral", 'c', "37+1@38")
		g.commitOffset()
		g.expect("at once", 'c', "38+1@38")
	})
}

func TestReadsGetTheDeferredEntries(t *testing.T) {
	withGroup(t, "bc", func(g *group) {
		g.warmUp()
		g.commitOffset("b")
		read := func() time.Duration {
			began := time.Now()
			g.followers['c'].AwaitDeferred()
			return time.Since(began)
		}
		waits := []time.Duration{read()}
		g.expect("for the first read", 'c', "37+1@38")
		for range 10 {
			time.Sleep(readersFor / 3)
			waits = append(waits, read())
		}
		g.commitOffset("b")
		g.expect("while reads continue", 'c', "38+1@38 39+0@39")

		time.Sleep(readersFor)
		g.commitOffset("b") // it announces the deferral
		time.Sleep(maxDeferral * 2)
		waits = append(waits, read()) // although nothing is deferred

		time.Sleep(2 * readersFor)
		g.warmUp()
		g.commitOffset("b")
		g.expect("after the reads", 'c', "")
		g.net.Change(g.host, g.followers['c'].host, func(l *memnet.Link) { l.Cut = true })
		waits = append(waits, read(), read())
		want := slices.Concat([]time.Duration{roundTrip}, make([]time.Duration, 10), []time.Duration{roundTrip, maxDeferredWait, 0})
		if !slices.Equal(waits, want) {
			t.Errorf("the reads waited for %v, want %v", waits, want)
		}
	})
}
