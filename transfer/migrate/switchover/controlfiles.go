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

// ControlFiles locates the files through which an agent tells its node whether to wait, serve or exit.
//
// The interlock is a directory that exists from the pause until the commit or abort is complete. Kafka
// refuses to start with it, because it is not named like a partition. Unlike the StartGuard, it also ends with
// an abort. The commit marker lets the node serve, and is created while the interlock is set:
//
//	interlock  commit marker  the node
//	set        absent         waits
//	either     present        serves
//	cleared    absent         exits, because the switch was aborted
type ControlFiles struct {
	Source string // the first of log.dirs, or ZooKeeper's dataDir
	Work   string // the migration's directory inside it
}

func (c ControlFiles) interlock() string {
	return filepath.Join(c.Source, "barnabas_switch_in_progress")
}
func (c ControlFiles) socket() string { return filepath.Join(c.Work, "switch.socket") }

// RollbackInterlock returns the directory that keeps the node from starting, from the pause of a rollback
// until its end. Kafka starts meanwhile, so it is not among Kafka's own directories.
func (c ControlFiles) RollbackInterlock() string { return filepath.Join(c.Work, "rollback.paused") }

// RollingBack reports whether the RollbackInterlock is set.
func (c ControlFiles) RollingBack() bool { return exists(c.RollbackInterlock()) }

// CommitMarker returns the path of the commit marker.
func (c ControlFiles) CommitMarker() string { return filepath.Join(c.Work, "switch.committed") }

// InProgress reports whether a switch is in progress.
func (c ControlFiles) InProgress() bool { return exists(c.interlock()) }

// Committed reports whether the node may serve.
func (c ControlFiles) Committed() bool { return exists(c.CommitMarker()) }

// Aborted reports whether the node will never serve.
func (c ControlFiles) Aborted() bool { return !c.InProgress() && !c.Committed() }

func (c ControlFiles) setInterlock() error   { return createMarker(c.interlock()) }
func (c ControlFiles) clearInterlock() error { return remove(c.interlock()) }
func (c ControlFiles) markCommitted() error  { return createMarker(c.CommitMarker()) }

// nodeReady reports whether the node listens for the sockets, which it does in Await once it is ready to serve.
func (c ControlFiles) nodeReady() bool { return process.Sockets(nil).Send(c.socket()) == nil }

// createMarker creates a directory, which unlike a file is never created through a symbolic link.
func createMarker(path string) error {
	return errors.Join(ignore(os.Mkdir(path, 0o755), fs.ErrExist), vfs.OS().SyncDir(filepath.Dir(path)))
}

// Await runs in the node. It lets the agent vote once ready returns true, waits for the commit, and
// returns the listening sockets that the agent has held.
func (c ControlFiles) Await(ctx context.Context, ready func() bool) ([]net.Listener, error) {
	await := func(condition func() bool) error {
		return until(ctx, pauseInterval, func() (bool, error) {
			if c.Aborted() {
				return false, errors.New("the switch was aborted, and Kafka runs again")
			}
			return c.Committed() || condition(), nil
		})
	}
	if err := await(ready); err != nil {
		return nil, err
	}
	return process.Receive(c.socket(), func() error { return await(c.Committed) })
}
