package pages

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

const (
	guestsKept  = 90 * 24 * time.Hour
	maxGuests   = 4000 // names are of the clients' making
	longestName = 200
	lookEvery   = time.Minute // at who is connected
	saveEvery   = time.Hour   // unless somebody is new
)

// Guest is a client that was here.
type Guest struct {
	Client
	Seen int64 // last, in milliseconds since 1970
}

// GuestBook is what a node remembers of clients, over restarts. A job that runs once a month would break too.
type GuestBook struct {
	fs    vfs.FS
	file  string
	clock clock.Clock
	log   *slog.Logger

	mu    sync.Mutex
	seen  map[Client]int64
	dirty bool // somebody is not in the file yet
}

// OpenGuestBook reads the file. One that cannot be read does not keep a broker from serving.
func OpenGuestBook(fs vfs.FS, file string, c clock.Clock, log *slog.Logger) *GuestBook {
	b := &GuestBook{fs: fs, file: file, clock: c, log: log, seen: map[Client]int64{}}
	var all []Guest
	text, err := vfs.ReadFile(fs, file)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		log.Warn("console: failed to load the client history", "file", file, "error", err)
	}
	for _, g := range all {
		b.seen[g.Client] = g.Seen
	}
	return b
}

// shortened has names that a file and a page can bear.
func (c Client) shortened() Client {
	short := func(s string) string { return strings.Clone(strings.ToValidUTF8(s[:min(len(s), longestName)], "?")) }
	c.ID, c.Library = short(c.ID), short(c.Library)
	return c
}

// Note says that clients are here now. It does not wait for the disk.
func (b *GuestBook) Note(clients ...Client) {
	now := b.clock.Now().UnixMilli()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range clients {
		c = c.shortened()
		b.dirty = b.dirty || b.seen[c] == 0
		b.seen[c] = now
	}
	if len(b.seen) > maxGuests {
		b.evictLocked()
	}
}

// makeRoomLocked forgets a quarter: first those that need nothing old, and of these first who has been away longest.
func (b *GuestBook) evictLocked() {
	all := b.guestsLocked()
	slices.SortFunc(all, func(x, y Guest) int {
		return cmp.Or(cmp.Compare(y.legacyRank(), x.legacyRank()), cmp.Compare(y.Seen, x.Seen))
	})
	for _, g := range all[min(len(all), maxGuests*3/4):] {
		delete(b.seen, g.Client)
	}
}

// Guests are those of the last 90 days, in no order.
func (b *GuestBook) Guests() []Guest {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.guestsLocked()
}

func (b *GuestBook) guestsLocked() (all []Guest) {
	first := b.clock.Now().Add(-guestsKept).UnixMilli()
	for c, seen := range b.seen {
		if seen < first {
			delete(b.seen, c)
		} else {
			all = append(all, Guest{c, seen})
		}
	}
	return all
}

// Run notes who is connected and writes the file, the last time when ctx has ended.
func (b *GuestBook) Run(ctx context.Context, connected func() []Client) {
	beat := clock.NewBeat(b.clock, lookEvery)
	defer beat.Stop()
	for saved, last := b.clock.Boot(), false; !last; {
		select {
		case <-ctx.Done():
			last = true
		case <-beat.C:
			beat.Next()
		}
		b.Note(connected()...)
		if now := b.clock.Boot(); b.takeDirty() || last || now-saved >= saveEvery {
			saved = now
			b.save()
		}
	}
}

func (b *GuestBook) takeDirty() (news bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	news, b.dirty = b.dirty, false
	return news
}

func (b *GuestBook) save() {
	text, err := json.Marshal(b.Guests())
	if err == nil {
		err = vfs.WriteFileAtomic(b.fs, b.file, text)
	}
	if err != nil {
		b.log.Warn("console: failed to save the client history", "file", b.file, "error", err)
	}
}
