package memory

import (
	"context"
	"math/rand/v2"
	"runtime/debug"
	"strconv"
	"testing"
	"testing/fstest"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestDetect(t *testing.T) {
	const (
		machine = 8192 * mib
		v2      = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw\n"
		v1      = "31 24 0:27 /docker/a /cg/cpu ro - cgroup cgroup rw,cpu\n32 24 0:28 /docker/a /cg/memory ro - cgroup cgroup rw,memory\n"
		inV1    = "5:cpu:/other\n4:memory:/docker/a\n0::/\n"
		half    = "536870912\n"
	)
	type files = map[string]string
	for name, c := range map[string]struct {
		cgroup, mounts string
		files          files
		want           Limit
	}{
		"v2 container":        {"0::/\n", v2, files{"cg/memory.max": half}, 512 * mib},
		"v2 unlimited":        {"0::/\n", v2, files{"cg/memory.max": "max\n"}, machine},
		"v2 above machine":    {"0::/\n", v2, files{"cg/memory.max": "99999999999\n"}, machine},
		"v2 parent":           {"0::/a.slice/b.service\n", v2, files{"cg/a.slice/memory.max": half, "cg/a.slice/b.service/memory.max": "max\n"}, 512 * mib},
		"v2 MemoryHigh":       {"0::/b\n", v2, files{"cg/b/memory.high": half, "cg/b/memory.max": "999999999\n"}, 512 * mib},
		"v2 sibling":          {"0::/b\n", v2, files{"cg/a/memory.max": half}, machine},
		"outside of the root": {"0::/../b\n", v2, files{"cg/memory.max": half}, machine},
		"v1 container":        {inV1, v1, files{"cg/memory/memory.limit_in_bytes": half}, 512 * mib},
		"v1 unlimited":        {inV1, v1, files{"cg/memory/memory.limit_in_bytes": "9223372036854771712\n"}, machine},
		"v1 hidden parent":    {inV1, v1, files{"cg/memory/memory.stat": "cache 1\nhierarchical_memory_limit " + half}, 512 * mib},
		"malformed":           {"x", "y - z", nil, machine},
	} {
		root := fstest.MapFS{
			"proc/meminfo":        {Data: []byte("MemTotal:        8388608 kB\nMemFree: 1 kB\n")},
			"proc/self/cgroup":    {Data: []byte(c.cgroup)},
			"proc/self/mountinfo": {Data: []byte(c.mounts)},
		}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := detect(root); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	if got := detect(fstest.MapFS{}); got != 0 {
		t.Errorf("without /proc: %d, want 0", got)
	}
}

func TestPoolsFitTheRuntimeLimit(t *testing.T) {
	for l := Limit(MinLimit); l < 1<<61; l += l / 3 {
		var sum int64
		for p := range NumPools {
			sum += l.Size(p)
			if l.Size(p) < mib || l.Size(p) > Limit(0).Size(p) {
				t.Errorf("limit %d: %v has %d bytes", l, p, l.Size(p))
			}
		}
		if sum >= l.Runtime() || l.Runtime() >= int64(l) {
			t.Errorf("limit %d: the pools have %d bytes, the runtime %d", l, sum, l.Runtime())
		}
	}
}

func TestGOMEMLIMITTakesPrecedence(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1024 * mib))
	t.Setenv("GOMEMLIMIT", "1GiB")
	if got := Resolve(512 * mib).ApplyToRuntime(); got != 1024*mib {
		t.Errorf("with GOMEMLIMIT: %d", got)
	}
	t.Setenv("GOMEMLIMIT", "")
	if got := Resolve(512 * mib).ApplyToRuntime(); got != 416*mib {
		t.Errorf("without GOMEMLIMIT: %d", got)
	}
}

// Of a hundred earlier waiters of one host, only one is served before another host or a much
// smaller request.
func TestSemaphoreIsFairAcrossHostsAndSizes(t *testing.T) {
	const crowd = 100
	for host, n := range map[string]int64{"other": mib, "busy": mib / 10} {
		synctest.Test(t, func(t *testing.T) {
			s := NewSemaphore(4 * mib)
			s.Force(s.Size())
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range crowd {
				go func() { _ = s.Acquire(ctx, "busy", mib) }()
			}
			synctest.Wait()
			time.AfterFunc(time.Second, func() { s.Release(2 * mib) })
			if err := s.Acquire(ctx, host, n); err != nil || s.Waiting() != crowd-1 {
				t.Errorf("%s: %v; %d are waiting, want %d", host, err, s.Waiting(), crowd-1)
			}
			cancel()
			if synctest.Wait(); s.order.Len() != 0 || len(s.queues) != 0 {
				t.Error("cancelled waiters are still queued")
			}
		})
	}
}

func TestSlowTransfersAreAborted(t *testing.T) {
	const all = 50
	for moved, want := range map[int]int{0: all, mib / 200: all, mib / 20: 1, mib / 5: 0} {
		synctest.Test(t, func(t *testing.T) {
			s := NewSemaphore(mib)
			s.Force(all * mib)
			var transfers []*Transfer
			for range all {
				transfers = append(transfers, s.Transfer(mib))
			}
			time.Sleep(ProgressInterval)
			aborted := 0
			for _, tr := range transfers {
				if tr.Advance(moved); tr.TooSlow() {
					aborted++
				}
			}
			if aborted != want {
				t.Errorf("%d bytes moved: %d transfers aborted, want %d", moved, aborted, want)
			}
		})
	}
}

func TestQuotaLeavesCapacityForOtherHosts(t *testing.T) {
	q := NewQuota(6400)
	if !q.TryAcquire("busy", 6400) || q.TryAcquire("busy", 1) || q.TryAcquire("other", 101) {
		t.Error("the quota is not enforced")
	}
	others := 0
	for others < 100 && q.TryAcquire(strconv.Itoa(others), 100) {
		others++
	}
	if others != 64 {
		t.Errorf("%d other hosts were admitted, want 64", others)
	}
}

func TestRecycledBuffersMatchTheirAccountedSize(t *testing.T) {
	var b Buffers
	rng := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		n := 2<<rng.IntN(maxClass) + rng.IntN(3) - 1
		buf := b.Get(n)
		if cap(*buf) < n || cap(*buf) >= 2*n {
			t.Fatalf("capacity %d for %d bytes", cap(*buf), n)
		}
		b.Put(buf)
	}
}
