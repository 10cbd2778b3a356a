package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Inter-node RPC methods, served by Node.Handlers.
const (
	MethodForward = "raft.forward" // forwards sequenced commands; returns only whether they were queued
	MethodRaw     = "raft.raw"     // forwards one unsequenced command; returns its Result
	MethodProve   = "raft.prove"   // asks a voter to confirm the leader's term
	MethodPromise = "raft.promise" // asks a voter to back an early election
	MethodRecall  = "raft.recall"  // exchanges recovery reports
)

// Peers sends RPCs to other nodes by directory ID. A call that failed may still have taken effect.
type Peers interface {
	Call(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error)
	// CallProbe is Call over a connection that only small calls share, because a large one on a bad link
	// blocks its connection.
	CallProbe(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error)
	// CallOnce is Call over a connection of its own.
	CallOnce(ctx context.Context, to id.DirectoryID, method string, payload []byte) ([]byte, error)
}

// Handler serves one RPC method. from is the caller's directory ID, as established by its
// connection.
type Handler func(ctx context.Context, from id.DirectoryID, payload []byte) ([]byte, error)

// Server is a member of the Raft configuration.
type Server struct {
	ID   id.DirectoryID
	Addr string // cluster address, host:port
}

// Config configures a Node.
type Config struct {
	Dir string         // directory of this node's Raft state; made if missing
	ID  id.DirectoryID // of this data directory; also the server ID in Raft

	// Bootstrap lists the initial voters, and must be the same on all of them. A node with Raft
	// state ignores it. If empty, the node waits for Node.Bootstrap or for a leader to add it.
	Bootstrap []Server

	Stream raft.StreamLayer           // of the cluster port; closed by Stop
	Addrs  raft.ServerAddressProvider // current addresses by id; nil: those of the configuration
	Peers  Peers

	FS     vfs.FS      // default vfs.OS()
	Clock  clock.Clock // default clock.System
	Logger *slog.Logger

	// TrackHash keeps the state hash (View is unaffected); for tests.
	TrackHash bool

	// HeartbeatTimeout is how long a follower waits for the leader, and a rejected candidate before
	// it retries. Default 800 ms. Lease (hashicorp/raft's leader lease) defaults to the same: a leader
	// steps down if a heartbeat interval and a round trip take longer.
	HeartbeatTimeout, Lease time.Duration
	// ElectionTimeout is how long a candidate that has not been rejected waits for votes. Default 30 s.
	ElectionTimeout time.Duration
	// ResendAfter is how long forwarded commands wait for a result before a resend. Default 1 s.
	ResendAfter time.Duration
	// TickEvery is how often an idle leader moves the cluster clock; at most 10 s. Default 5 s.
	TickEvery time.Duration
	// SnapshotBytes is the log growth that triggers a snapshot, or twice the last snapshot's size
	// if that is more. The default of 4 MiB bounds the replay at startup.
	//
	// TrailingBytes of log, up to 50,000 entries, are retained behind a snapshot. The default is
	// half of SnapshotBytes, and at least 32 MiB unless SnapshotBytes is below its default.
	SnapshotBytes, TrailingBytes int64
	// SegmentBytes is the size of a file of the log. Default 16 MiB, and less on a small disk.
	SegmentBytes int
	// Disk returns the total and free bytes of the file system that holds a path, or -1 if unknown.
	// Default platform.DiskUsage.
	Disk func(name string) (total, free int64)
	// MountPoint returns where the file system that holds a path is mounted. Default platform.MountPoint.
	MountPoint func(name string) string
}

func (c Config) withDefaults() Config {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.HeartbeatTimeout, 800*time.Millisecond)
	def(&c.Lease, c.HeartbeatTimeout)
	def(&c.ElectionTimeout, 30*time.Second)
	def(&c.ResendAfter, time.Second)
	def(&c.TickEvery, 5*time.Second)
	const snapshotBytes, trailingBytes = 4 << 20, 32 << 20
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = snapshotBytes
	}
	if c.TrailingBytes == 0 {
		c.TrailingBytes = c.SnapshotBytes / 2
		if c.SnapshotBytes >= snapshotBytes {
			c.TrailingBytes = max(c.TrailingBytes, trailingBytes)
		}
	}
	if c.Disk == nil {
		c.Disk = platform.DiskUsage
	}
	if c.MountPoint == nil {
		c.MountPoint = platform.MountPoint
	}
	if c.SegmentBytes == 0 {
		c.SegmentBytes = storage.DefaultSegmentBytes
		if total, _ := c.Disk(c.MountPoint(c.Dir)); total > 0 { // two segments fit into the 5% that partitions leave free
			c.SegmentBytes = int(min(storage.DefaultSegmentBytes, max(total/40, 1<<20)))
		}
	}
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	if c.Clock == nil {
		c.Clock = clock.System{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(cond bool, format string, args ...any) {
		if cond {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(c.Dir == "", "Dir is empty: give the directory of the Raft state")
	bad(c.ID == "", "ID is empty: give the data directory's id")
	bad(c.Stream == nil, "Stream is missing")
	bad(c.Peers == nil, "Peers is missing")
	bad(c.HeartbeatTimeout < 5*time.Millisecond, "HeartbeatTimeout %v is below 5 ms", c.HeartbeatTimeout)
	bad(c.Lease > c.HeartbeatTimeout, "Lease %v is above HeartbeatTimeout %v", c.Lease, c.HeartbeatTimeout)
	bad(c.TickEvery > 10*time.Second, "TickEvery %v is above 10 s", c.TickEvery)
	bad(c.SnapshotBytes < 0 || c.TrailingBytes < 0 || c.SegmentBytes < 0, "a size is negative")
	for i, s := range c.Bootstrap {
		bad(s.ID == "" || s.Addr == "", "Bootstrap[%d] lacks an id or an address: %+v", i, s)
	}
	if len(errs) > 0 {
		return fmt.Errorf("raftmeta: %w", errors.Join(errs...))
	}
	return nil
}

// Errors for callers, for errors.Is.
var (
	// ErrUnknown says that a command may or may not have been applied, now or later.
	ErrUnknown = errors.New("raftmeta: the outcome is unknown")
	// ErrNotLeader says that this node is not the leader (of that term); nothing was proposed.
	ErrNotLeader = errors.New("raftmeta: not the leader of that term")
	// ErrFenced means that this broker epoch was fenced: register again and start a new sequence. The
	// command was not and will not be applied, unless the error is ErrUnknown too.
	ErrFenced = errors.New("raftmeta: the broker was fenced and must register again")
	// ErrNotRegistered says that the sequence was not started before the context ended; nothing was
	// proposed.
	ErrNotRegistered = errors.New("raftmeta: the broker is not registered yet")
	// ErrTooLarge refuses a command that fits into no entry.
	ErrTooLarge = state.ErrTooLarge
	// ErrNotStarted says that Start has not returned yet.
	ErrNotStarted = errors.New("this node is starting: retry shortly")
	// ErrStopped says that the node is stopping; nothing was proposed.
	ErrStopped = errors.New("raftmeta: node is stopped")
	// ErrNoProof says that no quorum of voters confirmed the term in time.
	ErrNoProof = errors.New("raftmeta: no quorum confirmed the leadership")
)
