package console

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func openClientHistory(fs vfs.FS) *ClientHistory {
	return OpenClientHistory(fs, "clients.json", synctest.NewClock(), slog.New(slog.DiscardHandler))
}

func TestClientHistoryPersistsAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem(nil)
		if err := vfs.WriteFileAtomic(fs, "clients.json", []byte("damaged")); err != nil {
			t.Fatal(err)
		}
		after := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d)
			if got := openClientHistory(fs).SeenClients(); len(got) != want {
				t.Errorf("reopened %v later: got %v, want %d clients", d, got, want)
			}
		}
		b := openClientHistory(fs)
		ctx, stop := context.WithCancel(t.Context())
		go b.Run(ctx, func() []SeenClient { return []SeenClient{{Client{ID: "stays"}, useTime()}} })
		after(2*clientPollInterval+time.Second, 1)
		b.Note(Client{ID: "just before the end"})
		stop()
		after(historyRetention-time.Hour, 2)
		after(2*time.Hour, 0)
	})
}

func TestClientHistoryEvictsModernClientsFirst(t *testing.T) {
	b, old := openClientHistory(vfs.NewMem(nil)), Client{ID: "old", Old: "Fetch 0"}
	b.Note(old)
	for n := range 3 * maxHistoryClients {
		b.Note(Client{ID: strconv.Itoa(n)})
	}
	if all := b.SeenClients(); len(all) > maxHistoryClients || !slices.ContainsFunc(all, func(g SeenClient) bool { return g.Client == old }) {
		t.Errorf("%d entries: the limit is exceeded, or the client with old protocols was evicted", len(all))
	}
}
