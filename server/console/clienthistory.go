package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	historyRetention   = 90 * 24 * time.Hour
	maxHistoryClients  = 4000        // bounded because clients choose their names
	clientPollInterval = time.Minute // interval for polling connected clients
	saveEvery          = time.Hour   // a new client is saved at the next poll
)

// SeenClient is an entry of the client history.
type SeenClient struct {
	Client
	Seen int64 // last seen, in Unix milliseconds
}

// ClientHistory is a node's client history. It persists across restarts, so that rare clients such as
// monthly jobs are known before legacy protocols are dropped. The use of topics is kept in memory
// only. It is safe for concurrent use.
type ClientHistory struct {
	fs    vfs.FS
	file  string
	clock clock.Clock
	log   *slog.Logger

	mu sync.Mutex
	// seen has the time at which each client was last seen, in Unix milliseconds.
	seen  map[Client]int64
	dirty bool // a client has not been saved yet

	opened   int64      // Unix milliseconds
	topicsMu sync.Mutex // separate from mu, which the Raft log's application takes
	topics   topicuse.Table
}

// OpenClientHistory loads the history. An unreadable file is only logged, so the broker still starts.
func OpenClientHistory(fs vfs.FS, file string, c clock.Clock, log *slog.Logger) *ClientHistory {
	b := &ClientHistory{fs: fs, file: file, clock: c, log: log, seen: map[Client]int64{}, opened: useTime()}
	var all []SeenClient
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

// shortened truncates the client's names and makes them valid UTF-8.
func (c Client) shortened() Client {
	c.ID, c.Library = topicuse.ClientName(c.ID), topicuse.Name(c.Library)
	return c
}

// Note records the clients as seen now. It does no I/O.
func (b *ClientHistory) Note(clients ...Client) {
	seen := make([]SeenClient, len(clients))
	for i, c := range clients {
		seen[i] = SeenClient{c, useTime()}
	}
	b.NoteSeen(seen...)
}

// NoteSeen records clients with their last requests, which are dated by useTime. It does no I/O.
func (b *ClientHistory) NoteSeen(clients ...SeenClient) {
	ahead := b.clock.Now().UnixMilli() - useTime()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, g := range clients {
		c := g.shortened()
		b.dirty = b.dirty || b.seen[c] == 0
		b.seen[c] = max(b.seen[c], g.Seen+ahead)
	}
	if len(b.seen) > maxHistoryClients {
		b.evictLocked()
	}
}

// useTime returns the time in Unix milliseconds by the clock that dates requests, and so the use of topics.
func useTime() int64 { return time.Now().UnixMilli() }

// NoteUses records the use of topics.
func (b *ClientHistory) NoteUses(uses []topicuse.Use) {
	now := useTime()
	b.topicsMu.Lock()
	defer b.topicsMu.Unlock()
	for _, u := range uses {
		b.topics.Add(u, now)
	}
}

// NoteConsumer records the ZooKeeper-based consumers of a session.
func (b *ClientHistory) NoteConsumer(v *state.View, session id.SessionID) {
	v.GroupsOf(session, func(group string) bool {
		for _, m := range zooKeeperMembers(v, group) {
			if m.session == session {
				b.Note(m.Client)
				b.NoteUses(m.uses(v, nil, useTime()))
			}
		}
		return true
	})
}

// SampleView records the subscriptions of all ZooKeeper-based consumers, and forgets the topics that can no
// longer be undeleted.
func (b *ClientHistory) SampleView(view func() *state.View) {
	b.NoteUses(zooKeeperUses(view(), useTime()))
	b.topicsMu.Lock()
	defer b.topicsMu.Unlock()
	v := view() // under the lock, so that it is not older than any entry
	inDelay := map[id.TopicID]bool{}
	for _, d := range v.DeletedTopics() {
		inDelay[d.Topic.ID] = true
	}
	b.topics.Prune(func(topic id.TopicID) bool { _, exists := v.TopicByID(topic); return exists || inDelay[topic] })
}

// TopicUse returns the recorded uses of some topics, or of all if none is named.
func (b *ClientHistory) TopicUse(topics []string) topicuse.NodeReport {
	b.topicsMu.Lock()
	defer b.topicsMu.Unlock()
	return topicuse.NodeReport{Since: b.opened, Uses: b.topics.Uses(topics)}
}

// evictLocked shrinks the history to three quarters of its limit. It evicts modern clients before
// legacy ones, least recently seen first.
func (b *ClientHistory) evictLocked() {
	all := b.seenClientsLocked()
	slices.SortFunc(all, func(x, y SeenClient) int {
		return cmp.Or(cmp.Compare(y.legacyRank(), x.legacyRank()), cmp.Compare(y.Seen, x.Seen))
	})
	for _, g := range all[min(len(all), maxHistoryClients*3/4):] {
		delete(b.seen, g.Client)
	}
}

// SeenClients returns the clients seen in the last 90 days, unordered.
func (b *ClientHistory) SeenClients() []SeenClient {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seenClientsLocked()
}

// seenClientsLocked returns the entries within historyRetention, and deletes the older ones.
func (b *ClientHistory) seenClientsLocked() (all []SeenClient) {
	first := b.clock.Now().Add(-historyRetention).UnixMilli()
	for c, seen := range b.seen {
		if seen < first {
			delete(b.seen, c)
		} else {
			all = append(all, SeenClient{c, seen})
		}
	}
	return all
}

// Run periodically records the connected clients and saves the history, with a final save when ctx
// ends.
func (b *ClientHistory) Run(ctx context.Context, connected func() []SeenClient) {
	beat := clock.NewBeat(b.clock, clientPollInterval)
	defer beat.Stop()
	for saved, last := b.clock.Boot(), false; !last; {
		select {
		case <-ctx.Done():
			last = true
		case <-beat.C:
			beat.Next()
		}
		b.NoteSeen(connected()...)
		if now := b.clock.Boot(); b.takeDirty() || last || now-saved >= saveEvery {
			saved = now
			b.save()
		}
	}
}

func (b *ClientHistory) takeDirty() (news bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	news, b.dirty = b.dirty, false
	return news
}

func (b *ClientHistory) save() {
	text, err := json.Marshal(b.SeenClients())
	if err == nil {
		err = vfs.WriteFileAtomic(b.fs, b.file, text)
	}
	if err != nil {
		b.log.Warn("console: failed to save the client history", "file", b.file, "error", err)
	}
}
