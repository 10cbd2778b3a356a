package partition

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestStartReportsItsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Workers: 1})
		c.createTopic("t", 1, []int32{1}, []int32{1})
		b := c.leader("t", 1)
		c.write(1)
		synctest.Wait() // the journal has started
		c.write(3)
		b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		var mu sync.Mutex
		var reports []string
		b.fault.Store(new(func(vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, b.m.StartProgress())
			return nil
		}))
		b.start()
		b.fault.Store(nil)
		synctest.Wait()
		got := strings.Join(slices.Compact(reports), "\n")
		for _, want := range []string{"reading the commit journal of data", "0 of 3 entries", "3 of 3 entries", "logs: 0 of 2", "logs: 1 of 2"} {
			if !strings.Contains(got, want) {
				t.Errorf("no report has %q:\n%s", want, got)
			}
		}
		if after := b.m.StartProgress(); after != "" {
			t.Errorf("a broker that has started reports %q", after)
		}
	})
}
