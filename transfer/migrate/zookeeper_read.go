package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// znodeReader reads ZooKeeper's tree from the running ensemble, or from the files of stopped servers.
type znodeReader struct {
	invocation
	Properties     map[string]string
	ZooKeeper      zkclient.Servers
	ZooKeeperFiles []string

	// Only the final copy (zookeeper_copy.go) needs these.
	zooKeeperListen string // the address of this host's ZooKeeper port
	ZooConfig       string
	Without         []id.BrokerID
	AdoptedConfig   func() (config.Config, error)
	Waiting         func(reason string)
}

func (h *Host) newZnodeReader() *znodeReader {
	return &znodeReader{
		invocation:      h.invocation(),
		Properties:      h.Properties,
		ZooKeeper:       h.ZooKeeper,
		ZooKeeperFiles:  h.ZooKeeperFiles,
		zooKeeperListen: h.Config.ZooKeeperListen,
		ZooConfig:       h.ZooConfig,
		Without:         h.Without,
		AdoptedConfig:   h.AdoptedConfig,
		Waiting:         h.Waiting,
	}
}

// readTree prefers --zookeeper-files, then the files that a zoo.cfg names, and then the running ensemble.
func (zr *znodeReader) readTree(ctx context.Context) (*zkclient.Tree, error) {
	dirs := zr.ZooKeeperFiles
	if dirs == nil && zr.ZooKeeperOnly {
		dirs = zr.zooKeeperDirs(zr.Properties)
	}
	if dirs == nil {
		return zr.readLive(ctx, zr.ZooKeeper,
			"start it, or pass the directories of a stopped server with --zookeeper-files dataDir[,dataLogDir]")
	}
	files, err := zkclient.ReadFiles(dirs...)
	if err != nil {
		return nil, fmt.Errorf("cannot read ZooKeeper's files: %w", err)
	}
	mayLackDataLogDir := len(zr.ZooKeeperFiles) == 1
	if files.Logs == 0 && mayLackDataLogDir {
		return nil, fmt.Errorf("%s has no transaction log, so its znodes are outdated: pass --zookeeper-files dataDir,dataLogDir",
			dirs[0])
	}
	tree := files.Tree()
	tree.Omit(zr.ZooKeeper.Omitted)
	return tree, nil
}

// readLive reads a running ensemble. remedy is the advice for a failure other than one of authentication.
func (inv invocation) readLive(ctx context.Context, ensemble zkclient.Servers, remedy string) (*zkclient.Tree, error) {
	if len(ensemble.Addrs) == 0 {
		return nil, fmt.Errorf("%s has no zookeeper.connect: only a broker that uses ZooKeeper can be migrated", inv.File)
	}
	tree, err := zkclient.ReadLive(ctx, ensemble)
	if errors.Is(err, zkclient.ErrLogin) {
		remedy = "pass the broker's credentials with --zookeeper-config, or run this as root while Kafka serves"
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read ZooKeeper at %s (%w): %s", strings.Join(ensemble.Addrs, ","), err, remedy)
	}
	return tree, nil
}

// zooKeeperDirs returns the dataDir of a host that is configured by zooCfg, and its dataLogDir if that differs.
func (s *Site) zooKeeperDirs(zooCfg map[string]string) []string {
	dataDir := s.disks[0].source
	return slices.Compact([]string{dataDir, cmp.Or(zooCfg["datalogdir"], dataDir)})
}
