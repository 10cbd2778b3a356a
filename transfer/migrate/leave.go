package migrate

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file implements --leave-znodes, with which ZooKeeper keeps running for other applications. Their subtrees are
// in Host.ZooKeeper.Omitted, so no step reads them, and a rollback neither writes nor deletes them.

const leaveFlag = "--leave-znodes"

// UseZooKeeper sets h.ZooKeeper. leave has the top-level znodes that stay in ZooKeeper. If it is nil, those of the
// last step apply, even after a rollback, because their applications still use the ensemble.
func (h *Host) UseZooKeeper(servers zkclient.Servers, leave []string) {
	if leave == nil {
		leave = h.record.LeftZnodes
	}
	servers.Omitted = slices.Compact(slices.Sorted(slices.Values(leave)))
	h.ZooKeeper = servers
}

// leaveZnodes validates the list, and removes its subtrees from the tree, wherever that has come from.
func (pl *planner) leaveZnodes(in *inspection) error {
	in.plan.LeftZnodes = pl.ZooKeeper.Omitted
	if pl.ZooKeeperOnly && len(in.plan.LeftZnodes) > 0 {
		return fmt.Errorf("with %s, ZooKeeper keeps running, so run no command with its zoo.cfg: migrate only the brokers", leaveFlag)
	}
	in.tree.Omit(in.plan.LeftZnodes)
	for _, root := range in.plan.LeftZnodes {
		if root == "" || kafkameta.ApplicationRoot(in.plan.Chroot, root) != root {
			return fmt.Errorf("%s: %q is not the top-level znode of another application: pass paths that `migrate check` lists, such as /hbase",
				leaveFlag, root)
		}
		isNew := !slices.Contains(pl.record.LeftZnodes, root) // its application may delete one that an earlier step has seen
		if isNew && !slices.Contains(in.tree.Omitted, root) {
			in.findings.block("pass a path that `migrate check` lists", "%s %q names no znode", leaveFlag, root)
		}
	}
	return nil
}

// requireOwnZooKeeperPort asks for another port than that of a ZooKeeper that keeps running. taken is the address
// of its server on this host, or "".
func (pl *planner) requireOwnZooKeeperPort(in *inspection, taken string) {
	remedy := "pass " + shell.Option("--override", "zookeeper.port=PORT") +
		" with a free port and point this cluster's ZooKeeper clients at it, or with -1 if it has none"
	switch {
	case pl.setsAny("zookeeper.port", zooKeeperListenerKey):
		port := func(addr string) int { _, n := splitAddress(addr); return n }
		collides := taken != "" && port(taken) == port(pl.Config.ZooKeeperListen) && !pl.setsAny(zooKeeperListenerKey)
		if collides && len(in.plan.LeftZnodes) > 0 {
			in.findings.block(remedy, "ZooKeeper keeps running at %s, so the node cannot have that port", taken)
		}
	case len(in.plan.LeftZnodes) > 0:
		in.findings.block(remedy, "ZooKeeper keeps running and keeps its addresses, but will no longer know this Kafka cluster's state")
	case taken != "":
		in.findings.warn("if ZooKeeper keeps running for the other clusters, pass --override zookeeper.port=PORT",
			"barnabas needs ZooKeeper's address %s", taken)
	}
}
