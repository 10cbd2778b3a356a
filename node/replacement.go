package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/node/config"
)

// A node with a configured directory ID, as in compose.yaml, cannot reuse it after losing its data:
// Raft would count on the lost log and votes. With --replace it derives a new ID from the configured
// one and joins like any other replacement, so the rest of its configuration can stay.

// replacementInfix separates the configured ID from the random suffix.
const replacementInfix = "-replacement-"

// errNewIdentity makes Run start the node again.
var errNewIdentity = errors.New("the data directory has a new ID")

// replaces reports whether the directory ID was derived from the configured one.
func replaces(actual, configured id.DirectoryID) bool {
	return configured != "" && strings.HasPrefix(string(actual), string(configured)+replacementInfix)
}

// asReplacement turns the other initial voters into seeds.
func asReplacement(cfg config.Config) config.Config {
	cfg.Join = slices.Clone(cfg.Join)
	for _, v := range cfg.Voters {
		if v.Directory != cfg.DirectoryID {
			cfg.Join = append(cfg.Join, v.Address)
		}
	}
	cfg.Voters, cfg.DirectoryID = nil, ""
	return cfg
}

// retireIdentity handles a node without a metadata log whose ID has been used before. It always
// returns an error: errNewIdentity once the directory has a new ID.
func (n *node) retireIdentity() error {
	d, lost := n.dir, n.dir.Directory
	if !n.cfg.Replace || n.member {
		remedy := "start it with --replace (BARNABAS_REPLACE=true) and its node.id"
		if n.member {
			remedy = "move the remaining files aside and " + remedy
		}
		return fmt.Errorf("the data directory %s has no metadata log, but this node (%s) was a cluster member: "+
			"mount or restore its data directory or, only if that is permanently lost, %s", d.path, lost, remedy)
	}
	// A certificate that was made from the cluster secret names the old ID.
	if err := d.fs.Remove(d.keysFile()); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return fmt.Errorf("data directory: %w", err)
	}
	if err := d.fs.SyncDir(d.path); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	next := &dataDir{fs: d.fs, path: d.path, identity: d.identity} // handlers still read d
	next.Directory += id.DirectoryID(replacementInfix + newUUID())
	if err := next.save(); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s replaces the lost %s", errNewIdentity, next.Directory, lost)
}
