package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file inspects the source, the Kafka cluster that is being migrated. The planner's Options are this command's
// flags, and its record is what earlier migrate commands (steps) have stored on this host. ZooKeeperOnly means that
// the host runs ZooKeeper and no broker, so that its configuration file is a zoo.cfg.

// planner compares the source cluster with this host's files and configuration, and derives the plan of the node
// that will replace the host's servers. It writes nothing. An obstacle becomes a finding, so that the operator
// sees all of them at once; an error means that the inspection cannot continue.
type planner struct {
	invocation
	configuration
	Options
	ZooKeeper            zkclient.Servers
	ZooKeeperWithoutSASL bool
}

func (h *Host) newPlanner() *planner {
	return &planner{
		invocation:           h.invocation(),
		configuration:        h.configuration(),
		Options:              h.Options,
		ZooKeeper:            h.ZooKeeper,
		ZooKeeperWithoutSASL: h.ZooKeeperWithoutSASL,
	}
}

// inspection is the source cluster as one host has read it, with the resulting plan and findings.
type inspection struct {
	tree     *zkclient.Tree
	cluster  *kafkameta.Cluster
	plan     plan     // has no Peers or Derived if there is a ConfigError
	findings Findings // includes the cluster's, and the ConfigError
}

// inspect reads ZooKeeper and plans this host's node. It writes nothing.
func (h *Host) inspect(ctx context.Context) (*inspection, error) {
	return h.newPlanner().inspect(ctx, h.newZnodeReader().readTree)
}

// treeSource is znodeReader.readTree or znodeReader.readFinalTree.
type treeSource func(context.Context) (*zkclient.Tree, error)

func (pl *planner) inspect(ctx context.Context, readTree treeSource) (_ *inspection, err error) {
	defer func() {
		if err != nil {
			err = pl.withIgnoredLocation(err)
		}
	}()
	if err := pl.requireDirs(); err != nil {
		return nil, err
	}
	if err := pl.mayImport(); err != nil {
		return nil, err
	}
	in := &inspection{}
	storedCluster := ""
	if !pl.ZooKeeperOnly {
		var err error
		in.plan.Node, storedCluster, err = pl.identity()
		if err != nil {
			return nil, err
		}
	}
	tree, err := readTree(ctx)
	if err != nil {
		return nil, err
	}
	in.tree = tree
	in.plan.Chroot, err = pl.chroot(tree)
	if err != nil {
		return nil, err
	}
	if err := pl.leaveZnodes(in); err != nil {
		return nil, err
	}
	excluded := pl.remembered(pl.ExcludedTopics, pl.record.ExcludedTopics)
	in.cluster, err = kafkameta.Parse(tree, in.plan.Chroot, excluded...)
	if err != nil {
		return nil, err
	}
	in.plan.ClusterID = in.cluster.ID()
	in.findings = append(in.findings, in.cluster.Findings...)
	in.cluster.Left = in.plan.LeftZnodes
	in.plan.SharedEnsemble = len(in.cluster.Others)+len(in.plan.LeftZnodes) > 0
	in.plan.KeepsSessions = !in.plan.SharedEnsemble // only a managed rollback can keep them
	if a := pl.Config.Authorizer; a != nil {
		in.findings = append(in.findings, in.cluster.AccessFindings(a.SuperUsers, a.Open)...)
	}
	if err := pl.compareClusterID(in, storedCluster); err != nil {
		return nil, err
	}
	pl.excludeLost(in)
	pl.excludeTopics(in)
	pl.excludeCorrupt(in)
	if !pl.ZooKeeperOnly {
		if err := pl.compareReplicas(in); err != nil {
			return nil, err
		}
	}
	pl.planRelease(ctx, in)
	pl.planTakeover(in)
	if pl.ConfigError != nil {
		in.findings.block("correct "+pl.File+", or pass --override", "%v", pl.ConfigError)
		return in, nil
	}
	if err := pl.planNode(ctx, in, tree); err != nil {
		return nil, err
	}
	pl.planExporter(in)
	if err := pl.planServer(ctx, in); err != nil {
		return nil, err
	}
	pl.blockExposure(in)
	pl.blockTLSLockouts(in)
	pl.blockIgnoredLines(ctx, in)
	return in, nil
}

const wrongEnsemble = "correct zookeeper.connect and its chroot, or --zookeeper-files"

// compareClusterID checks the ensemble against Kafka's meta.properties and against earlier steps.
func (pl *planner) compareClusterID(in *inspection, stored string) error {
	found := in.plan.ClusterID
	earlier := pl.record.ClusterID
	changedSinceEarlierStep := earlier != "" && earlier != found
	switch {
	case stored != "" && stored != found:
		return fmt.Errorf("this host belongs to cluster %s, but the ZooKeeper ensemble holds cluster %s: %s",
			stored, found, wrongEnsemble)
	case changedSinceEarlierStep && pl.record.Phase != rolledBack:
		return fmt.Errorf("this host was prepared for cluster %s, but the ZooKeeper ensemble holds cluster %s: %s; "+
			"if the earlier step was wrong, undo it with %s",
			earlier, found, wrongEnsemble, pl.command("migrate rollback"))
	case stored != "" || earlier == found: // the ID is confirmed
	case pl.ZooKeeperOnly || pl.ZooKeeperFiles == nil: // the host's own configuration has led to the znodes
	case in.cluster.HasTopicIDs:
		return fmt.Errorf("the ZooKeeper ensemble is of Kafka 2.8 or later, but this broker is older than 2.4: %s",
			wrongEnsemble)
	default:
		in.findings.warn("make sure that they are this cluster's, or run `migrate prepare` while Kafka is up",
			"this Kafka release stores no cluster ID, so --zookeeper-files was matched only by partition names")
	}
	return nil
}

// chroot returns the znode below which the Kafka cluster is stored. A zoo.cfg does not name it, so there it comes
// from --chroot, from an earlier step, or from the only cluster in the tree.
func (pl *planner) chroot(tree *zkclient.Tree) (string, error) {
	if !pl.ZooKeeperOnly {
		if pl.Chroot != "" {
			return "", errors.New("--chroot applies only to a zoo.cfg: a broker uses the chroot of its zookeeper.connect")
		}
		return pl.ZooKeeper.Chroot, nil
	}
	chroot := cmp.Or(pl.Chroot, pl.record.Chroot)
	if chroot == "" && pl.record.Phase == "" {
		if found := kafkameta.Chroots(tree); len(found) > 1 {
			return "", fmt.Errorf("this ensemble holds several Kafka clusters %q: choose one with --chroot", found)
		} else if len(found) == 1 {
			chroot = found[0]
		}
	}
	return strings.TrimRight(chroot, "/"), nil
}

// assigned returns the partitions that have a replica on this broker.
func (in *inspection) assigned() map[id.TopicPartition]kafkameta.Partition {
	partitions := map[id.TopicPartition]kafkameta.Partition{}
	for _, t := range in.cluster.Topics {
		for i, p := range t.Partitions {
			if slices.Contains(p.Replicas, in.plan.Node) {
				partitions[id.TopicPartition{Topic: t.Name, Partition: int32(i)}] = p
			}
		}
	}
	return partitions
}

// includes selects the replicas that this broker adopts.
func (in *inspection) includes() func(id.TopicPartition) bool {
	assigned := in.assigned()
	return func(tp id.TopicPartition) bool { _, ok := assigned[tp]; return ok }
}

// compareReplicas checks ZooKeeper's assignment against the log directories.
func (pl *planner) compareReplicas(in *inspection) error {
	absent := in.assigned() // those that the loop has not found on a disk
	matches := 0
	var stray []string   // on a disk, but not assigned to this broker
	var missing []string // last led by this broker, but on no disk
	for _, d := range pl.disks {
		replicas, err := kafkalog.ListReplicas(d.source)
		if err != nil {
			return err
		}
		for tp := range replicas {
			_, assigned := absent[tp]
			delete(absent, tp)
			switch {
			case strings.HasPrefix(tp.Topic, "__"): // every cluster has the internal topics
			case assigned, slices.Contains(in.cluster.Excluded, tp.Topic):
				matches++
			default:
				stray = append(stray, partitionName(tp))
			}
		}
	}
	for tp, p := range absent {
		if p.LastLeader() == in.plan.Node {
			missing = append(missing, partitionName(tp))
		}
	}
	slices.Sort(stray)
	slices.Sort(missing)
	if len(stray) > 0 && matches == 0 {
		in.findings.block(wrongEnsemble+"; if they are leftovers, move them out of log.dirs",
			"the ZooKeeper ensemble assigns none of this broker's partitions to it (%s), "+
				"so it probably belongs to another cluster",
			display.Abbreviate(stray))
	} else if len(stray) > 0 {
		in.findings.warn("they stay where they are",
			"these directories are not assigned to this broker and will not be adopted: %s", display.Abbreviate(stray))
	}
	if len(missing) > 0 {
		in.findings.block("mount all of log.dirs, leave the topic out with --exclude-topic, or "+wrongEnsemble,
			"broker %d is the last leader of %s in the ZooKeeper ensemble, but has no such logs",
			in.plan.Node, display.Abbreviate(missing))
	}
	return nil
}

func partitionName(tp id.TopicPartition) string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// identity returns the IDs in the configuration and in Kafka's meta.properties. Kafka stores the
// cluster ID there since 2.4.
func (pl *planner) identity() (broker id.BrokerID, cluster string, err error) {
	const generated = "-1" // Kafka chooses the ID, and only meta.properties has it
	text := cmp.Or(pl.Properties["broker.id"], pl.Properties["node.id"], generated)
	for _, d := range pl.disks {
		meta, err := readProperties(filepath.Join(d.source, metaFile))
		if err != nil {
			return 0, "", err
		}
		stored := meta["broker.id"]
		hasNodeIdentity := meta["directory.id"]+meta["node.id"] != ""
		switch {
		case stored == "" && hasNodeIdentity:
			return 0, "", fmt.Errorf("%s belongs to a KRaft or barnabas node: only a broker that uses ZooKeeper can be adopted",
				d.source)
		case stored == "": // Kafka has not used the directory, or is older than the file
		case text == generated:
			text = stored
		case stored != text:
			return 0, "", fmt.Errorf("%s belongs to broker %s, not to broker %s: pass this broker's own configuration file",
				d.source, stored, text)
		}
		cluster = cmp.Or(cluster, meta["cluster.id"])
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 0 {
		return 0, "", fmt.Errorf("neither %s nor %s has a valid broker.id: pass --override broker.id=N", pl.File, metaFile)
	}
	return id.BrokerID(n), cluster, nil
}
