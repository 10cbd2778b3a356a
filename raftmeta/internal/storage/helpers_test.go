package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/transport"
)

// recFSM records the command applied at each index.
type recFSM struct {
	mu sync.Mutex
	m  map[uint64]string
	// ever includes commands that a restore has since replaced.
	ever []string
}

func (f *recFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.m[l.Index] = string(l.Data)
	f.ever = append(f.ever, string(l.Data))
	return nil
}

type recSnap []byte

func (s recSnap) Persist(k raft.SnapshotSink) error {
	if _, err := k.Write(s); err != nil {
		return errors.Join(err, k.Cancel())
	}
	return k.Close()
}
func (recSnap) Release() {}

func (f *recFSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b, err := json.Marshal(f.m)
	return recSnap(b), err
}

func (f *recFSM) Restore(r io.ReadCloser) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.m = map[uint64]string{}
	return json.NewDecoder(r).Decode(&f.m)
}

func (f *recFSM) copy() map[uint64]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.m)
}

// span is a run of entries of one term.
type span struct{ from, to, term uint64 }

func data(index, term uint64) string { return fmt.Sprintf("t%d-%d", term, index) }

func entries(conf raft.Configuration, spans ...span) (ls []*raft.Log) {
	ls = append(ls, &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)})
	for _, s := range spans {
		for i := s.from; i <= s.to; i++ {
			ls = append(ls, &raft.Log{Index: i, Term: s.term, Type: raft.LogCommand, Data: []byte(data(i, s.term))})
		}
	}
	return ls
}

// body is the snapshot of a state that has applied these spans.
func body(spans ...span) []byte {
	m := map[uint64]string{}
	for _, s := range spans {
		for i := s.from; i <= s.to; i++ {
			m[i] = data(i, s.term)
		}
	}
	b, _ := json.Marshal(m)
	return b
}

// fakeLeader sends arbitrary requests as a leader.
type fakeLeader struct {
	*raft.NetworkTransport
	t    testing.TB
	id   string
	conf raft.Configuration
}

func newFakeLeader(t testing.TB, id string, conf raft.Configuration) *fakeLeader {
	g := &fakeLeader{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: rafttest.NewTCPLayer(t), MaxPool: 3, Timeout: time.Minute, Logger: hclog.NewNullLogger(),
	}), t, id, conf}
	t.Cleanup(func() { g.CloseStreams(); _ = g.Close() })
	return g
}

func (g *fakeLeader) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.id), Addr: []byte(g.LocalAddr())}
}

func (g *fakeLeader) install(to raft.ServerAddress, leaderTerm, index, term uint64, body []byte) (bool, error) {
	var r raft.InstallSnapshotResponse
	pr, pw := io.Pipe()
	go func() {
		_, err := pw.Write(body)
		_ = pw.CloseWithError(err)
	}()
	err := g.InstallSnapshot("x", to, &raft.InstallSnapshotRequest{
		RPCHeader: g.header(), SnapshotVersion: 1, Term: leaderTerm, Leader: []byte(g.LocalAddr()), LastLogIndex: index,
		LastLogTerm: term, Configuration: raft.EncodeConfiguration(g.conf), ConfigurationIndex: 1, Size: int64(len(body)),
	}, &r, pr)
	_ = pr.Close()
	return r.Success, err
}

func (g *fakeLeader) append(to raft.ServerAddress, term, prev, prevTerm, commit uint64, spans ...span) raft.AppendEntriesResponse {
	g.t.Helper()
	q := &raft.AppendEntriesRequest{RPCHeader: g.header(), Term: term,
		PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: commit}
	for _, s := range spans {
		for i := s.from; i <= s.to; i++ {
			q.Entries = append(q.Entries, &raft.Log{Index: i, Term: s.term, Type: raft.LogCommand, Data: []byte(data(i, s.term))})
		}
	}
	var r raft.AppendEntriesResponse
	rafttest.Must(g.t, g.AppendEntries("x", to, q, &r))
	return r
}

// follower is a real Raft instance without peers. Its log is "ours", or the library's unmodified
// "bolt" or "wal".
type follower struct {
	t         testing.TB
	r         *raft.Raft
	f         *recFSM
	addr      raft.ServerAddress
	log       raft.LogStore
	stores    *Stores
	transport *transport.Transport
	reopen    atomic.Bool
	close     func()
	once      sync.Once
}

type followerOptions struct {
	kind    string
	dir     string
	id      string
	layer   raft.StreamLayer
	timeout time.Duration
	seed    []*raft.Log // written to a fresh log
	term    uint64
	fs      vfs.FS
	lost    bool // Open is expected to detect a loss
}

func openFollower(t testing.TB, o followerOptions) (*follower, error) {
	t.Helper()
	if o.timeout == 0 {
		o.timeout = time.Hour // no elections
	}
	l := &follower{t: t, f: &recFSM{m: map[uint64]string{}}}
	var stable raft.StableStore
	var snaps raft.SnapshotStore
	var closers []func() error
	var err error
	var network *transport.Network
	applied, snapshot := func() uint64 { return l.r.AppliedIndex() }, func() EntryID { return EntryID{} }
	if o.kind == "ours" {
		if l.stores, err = Open(Options{Dir: o.dir, FS: o.fs, SegmentBytes: 64 << 10, Applied: applied,
			Installing: func() uint64 { return network.Installing() }, OnStale: func() { l.reopen.Store(true); l.transport.Suspend() }}); err != nil {
			return nil, err
		}
		if why := l.stores.State.Load().Lost; why != "" && !o.lost {
			t.Errorf("%s: %s", o.dir, why)
		}
		snapshot = l.stores.Log.Snapshot
		stable, l.log, snaps = l.stores.State, l.stores.Log, l.stores.Snapshots
		closers = append(closers, l.stores.Close)
	} else {
		rafttest.Must(t, vfs.EnsureDir(vfs.OS(), o.dir))
		bolt, err := boltdb.New(boltdb.Options{Path: filepath.Join(o.dir, "raft.db")})
		rafttest.Must(t, err)
		stable, l.log = bolt, bolt
		closers = append(closers, bolt.Close)
		if o.kind == "wal" {
			rafttest.Must(t, vfs.EnsureDir(vfs.OS(), filepath.Join(o.dir, "wal")))
			meta := &walMeta{fs: vfs.OS()}
			w, err := wal.Open(filepath.Join(o.dir, "wal"), wal.WithMetaStore(meta), wal.WithSegmentSize(64<<10), wal.WithLogger(hclog.NewNullLogger()))
			rafttest.Must(t, err)
			l.log = w
			closers = append([]func() error{w.Close, meta.Close}, closers...)
		}
		s, err := bareSnapshots(vfs.OS(), o.dir)
		rafttest.Must(t, err)
		snaps = s
	}
	if len(o.seed) > 0 {
		rafttest.Must(t, l.log.StoreLogs(o.seed))
		rafttest.Must(t, stable.SetUint64([]byte("CurrentTerm"), o.term))
	}
	if o.layer == nil {
		o.layer = rafttest.NewTCPLayer(t)
	}
	l.addr = raft.ServerAddress(o.layer.Addr().String())
	no := func() bool { return false }
	network = transport.New(transport.Options{ID: raft.ServerID(o.id), OnStreamEnd: func() {}, Stream: o.layer, Logger: rafttest.DiscardLogger(), HeartbeatTimeout: o.timeout,
		Permissions: func() recovery.Permissions { return recovery.Permissions{Phase: recovery.Active} },
		Admit:       func(any) error { return nil }, Withdrawn: no, SlowDisk: no, Applied: applied, Snapshot: snapshot})
	l.transport = network.Open()
	k := raft.DefaultConfig()
	k.LocalID = raft.ServerID(o.id)
	k.HeartbeatTimeout, k.ElectionTimeout, k.LeaderLeaseTimeout = transport.Never, transport.Never, o.timeout/2
	k.MaxAppendEntries, k.Logger, k.SnapshotInterval = 16, hclog.NewNullLogger(), time.Hour
	l.r, err = raft.NewRaft(k, l.f, l.log, stable, snaps, l.transport)
	if err != nil {
		_ = network.Close()
		for _, c := range closers {
			_ = c()
		}
		return nil, err
	}
	l.transport.Attach(l.r)
	l.transport.Serve()
	l.close = func() {
		l.transport.Suspend()
		rafttest.Must(t, l.r.Shutdown().Error())
		rafttest.Must(t, network.Close())
		for _, c := range closers {
			rafttest.Must(t, c())
		}
	}
	t.Cleanup(l.stop)
	return l, nil
}

func startFollower(t testing.TB, o followerOptions) *follower {
	t.Helper()
	l, err := openFollower(t, o)
	rafttest.Must(t, err)
	return l
}

func (l *follower) stop() { l.once.Do(l.close) }

func (l *follower) entry(i uint64) string {
	var e raft.Log
	if err := l.log.GetLog(i, &e); err != nil {
		return err.Error()
	}
	return string(e.Data)
}

func servers(ids ...string) (c raft.Configuration) {
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return c
}

func bareSnapshots(fs vfs.FS, dir string) (*SnapshotStore, error) {
	return openSnapshotStore(Options{Dir: dir, FS: fs}.withDefaults(), func(snapshotInfo, bool) error { return nil })
}
