package cli

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// frozenServer accepts connections but never responds, like a process after SIGSTOP. hits counts the
// closed connections whose data contained word.
func frozenServer(t *testing.T, word string) (addr string, hits *atomic.Int32) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hits = new(atomic.Int32)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { // until the other side gives up
				if got, _ := io.ReadAll(nc); bytes.Contains(got, []byte(word)) {
					hits.Add(1)
				}
				nc.Close()
			})
		}
	})
	t.Cleanup(func() { l.Close(); wg.Wait() })
	return l.Addr().String(), hits
}

func TestResponsiveSeeds(t *testing.T) {
	hung, _ := frozenServer(t, "")
	gone := closedAddr(t)
	up := strings.Split(fakeCluster(t), ",")
	got := connect.ResponsiveSeeds(machine.TCP(), []string{hung, up[0], gone}, time.Minute)
	if !slices.Equal(got, up[:1]) {
		t.Errorf("%v, want %v", got, up[:1])
	}
	if got := connect.ResponsiveSeeds(machine.TCP(), []string{hung, gone}, 50*time.Millisecond); !slices.Equal(got, []string{hung, gone}) {
		t.Errorf("no responsive seed: got %v, want all", got)
	}
	if got := connect.ResponsiveSeeds(machine.TCP(), []string{hung}, time.Hour); !slices.Equal(got, []string{hung}) {
		t.Errorf("one seed needs no choice: %v", got)
	}
}

// Commands bootstrap from a responsive seed broker.
func TestFrozenSeedIsSkipped(t *testing.T) {
	one, hits := frozenServer(t, "barnabas-cli")
	two, moreHits := frozenServer(t, "barnabas-cli")
	b := one + "," + two + "," + fakeCluster(t)
	for range 12 { // the client picks its first seed at random
		mustRun(t, "", "cluster", "status", "-b", b)
		if n := hits.Load() + moreHits.Load(); n > 0 {
			t.Fatal("a command used a frozen seed")
		}
	}
}

// An admin request moves on to the next address if a node does not respond.
func TestExplainAsksTheNextNode(t *testing.T) {
	hung, hits := frozenServer(t, "GET /v1/groups/g/rebalances")
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(`{"group":"g","generation":3,"rebalances":[]}`))
	}))
	defer up.Close()
	got := mustRun(t, "", "group", "explain", "g", "-o", "json", "-a", hung+","+strings.TrimPrefix(up.URL, "http://"))
	if !strings.Contains(got, `"generation": 3`) {
		t.Error(got)
	}
	testtool.Eventually(t, time.Minute, func() error { // counted when the server sees the connection close
		if hits.Load() == 0 {
			return errors.New("the frozen node received no request")
		}
		return nil
	})
}
