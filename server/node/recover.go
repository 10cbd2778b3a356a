package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/certs"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// Remains is a stopped node's metadata, opened for recovery after the permanent loss of the quorum.
type Remains struct {
	dir *datadir.Dir
	log *raftmeta.Remains
	own id.Index // last index of the node's own metadata, regardless of any backup
}

// OpenRemains opens the first of a node's log.dirs. If backup names a file, Recover restores that
// instead, and the directory may be empty or missing.
func OpenRemains(path, backup string, log *slog.Logger) (*Remains, error) {
	if _, err := os.Stat((&datadir.Dir{Path: path}).MetaFile()); err != nil && backup == "" {
		return nil, fmt.Errorf("%s is not a data directory: specify the first of a node's log.dirs, or a backup: %w", path, err)
	}
	owner := platform.Owner((&datadir.Dir{Path: path}).MetaFile())
	if owner < 0 {
		owner = platform.Owner(path)
	}
	if os.Geteuid() == 0 && owner > 0 {
		return nil, fmt.Errorf("%s belongs to the user %d, whose node could not read what root writes there: "+
			"run this with %s", path, owner, shell.Program("sudo").With("-u", fmt.Sprint("#", owner)))
	}
	d, err := datadir.Open(vfs.OS(), path, datadir.Identity{})
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("data directory %s is in use by another process: "+
			"stop the node, or restart it in maintenance mode with barnabas.maintenance=true (%w)",
			path, vfs.ErrLocked)
	} else if err != nil {
		return nil, err
	}
	r := &Remains{dir: d}
	if r.log, err = raftmeta.OpenRemains(d.RaftDir(), log); err != nil {
		d.Close()
		return nil, err
	}
	r.own = r.log.View().Index()
	if backup != "" {
		if err := r.log.TakeBackup(backup); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	return r, nil
}

// runningPeer returns the address of a member that accepts connections, or "". Recovery is unsafe
// while one runs: a healthy majority would follow this node and discard newer metadata.
func (r *Remains) runningPeer() (addr string) {
	r.log.View().Brokers(func(b *state.Broker) bool {
		if b.Directory == r.dir.Directory || b.Cluster.Port == 0 || b.Liveness == state.Unregistered {
			return true
		}
		if c, err := net.DialTimeout("tcp", peers.HostPort(b.Cluster), 2*time.Second); err == nil {
			c.Close()
			addr = peers.HostPort(b.Cluster)
		}
		return addr == ""
	})
	return addr
}

// Account summarizes the metadata that Recover would restore and the voters that it would drop.
type Account struct {
	Cluster       string // "": there is no metadata
	Entry         id.Index
	Own           id.Index // last index of the node's own metadata; may exceed a backup's Entry
	Written       time.Time
	Topics, Nodes int
	Lost          []string // the other voters
	ObjectStore   string   // the URL of the continuous backup, or ""
}

// Account returns the summary to show the operator before recovery.
func (r *Remains) Account() Account {
	v := r.log.View()
	a := Account{Cluster: v.ClusterID(), Entry: v.Index(), Own: r.own, Written: time.UnixMilli(v.WallMs()), ObjectStore: v.Backup().Store}
	v.Topics(func(*state.Topic) bool { a.Topics++; return true })
	a.Nodes = len(v.RegisteredBrokers())
	for _, voter := range r.log.Voters() {
		if b, ok := v.BrokerByDirectory(voter); voter == r.dir.Directory {
			continue
		} else if ok {
			a.Lost = append(a.Lost, fmt.Sprintf("broker %d (%s)", b.ID, peers.HostPort(b.Cluster)))
		} else {
			a.Lost = append(a.Lost, string(voter))
		}
	}
	return a
}

// Recover makes this node the only voter. known reports whether the metadata already lists it.
func (r *Remains) Recover() (known bool, err error) {
	if addr := r.runningPeer(); addr != "" {
		return false, fmt.Errorf("a node is running at %s: no recovery is needed if a majority of voters is alive; "+
			"otherwise stop all nodes first, or restart them in maintenance mode", addr)
	}
	cluster := r.log.View().ClusterID()
	if _, known = r.log.View().BrokerByDirectory(r.dir.Directory); !known && !r.hasKeys() {
		// A new node has no certificate, and nobody is left to sign one.
		a, err := trust.NewAuthority(cluster)
		if err != nil {
			return false, err
		}
		if _, err := certs.Bootstrap(r.dir, a, time.Now()); err != nil {
			return false, err
		}
	}
	// The Raft leader corrects the address of each member, its own too.
	if err := r.log.Recover(raftmeta.Server{ID: r.dir.Directory, Addr: cmp.Or(r.dir.Address, "localhost:7946")}); err != nil {
		return known, err
	}
	return known, r.dir.SetClusterID(cluster)
}

func (r *Remains) hasKeys() bool { _, err := os.Stat(r.dir.KeysFile()); return err == nil }

// Close closes the metadata log and unlocks the data directory.
func (r *Remains) Close() error { return errors.Join(r.log.Close(), r.dir.Close()) }
