package switchover

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// Gate is the files through which an agent controls a node that was adopted beside a frozen Kafka.
//
// The interlock is a directory that exists from the pause until the commit or abort is complete. Kafka
// refuses to start with it, because it is not named like a partition. Unlike the Fence, it also ends with
// an abort. The commit marker lets the node serve, and is created while the interlock is set:
//
//	interlock  commit marker  the node
//	set        absent         waits
//	either     present        serves
//	cleared    absent         exits, because the switch was aborted
type Gate struct {
	Source string // the first of log.dirs, or ZooKeeper's dataDir
	Work   string // the migration's directory inside it
}

func (g Gate) interlock() string { return filepath.Join(g.Source, "barnabas_switch_in_progress") }
func (g Gate) socket() string    { return filepath.Join(g.Work, "switch.socket") }

// RollbackInterlock returns the directory that keeps the node from starting, from the pause of a rollback
// until its end. Kafka starts meanwhile, so it is not among Kafka's own directories.
func (g Gate) RollbackInterlock() string { return filepath.Join(g.Work, "rollback.paused") }

// RollingBack reports whether the RollbackInterlock is set.
func (g Gate) RollingBack() bool { return exists(g.RollbackInterlock()) }

// Marker returns the path of the commit marker.
func (g Gate) Marker() string { return filepath.Join(g.Work, "switch.committed") }

// InProgress reports whether a switch is in progress.
func (g Gate) InProgress() bool { return exists(g.interlock()) }

// Committed reports whether the node may serve.
func (g Gate) Committed() bool { return exists(g.Marker()) }

// Aborted reports whether the node will never serve.
func (g Gate) Aborted() bool { return !g.InProgress() && !g.Committed() }

func (g Gate) setInterlock() error   { return createMarker(g.interlock()) }
func (g Gate) clearInterlock() error { return remove(g.interlock()) }
func (g Gate) markCommitted() error  { return createMarker(g.Marker()) }

// nodeReady reports whether the node listens for the sockets, which it does in Await once it is ready to serve.
func (g Gate) nodeReady() bool { return process.Sockets(nil).Send(g.socket()) == nil }

// createMarker creates a directory, which unlike a file is never created through a symbolic link.
func createMarker(path string) error {
	return errors.Join(ignore(os.Mkdir(path, 0o755), fs.ErrExist), vfs.OS().SyncDir(filepath.Dir(path)))
}

// Await runs in the node. It lets the agent vote once ready returns true, waits for the commit, and
// returns the listening sockets that the agent has held.
func (g Gate) Await(ctx context.Context, ready func() bool) ([]net.Listener, error) {
	await := func(condition func() bool) error {
		return until(ctx, pauseInterval, func() (bool, error) {
			if g.Aborted() {
				return false, errors.New("the switch was aborted, and Kafka runs again")
			}
			return g.Committed() || condition(), nil
		})
	}
	if err := await(ready); err != nil {
		return nil, err
	}
	return process.Receive(g.socket(), func() error { return await(g.Committed) })
}
