package adoption

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkameta"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// inspection is the source cluster as one host sees it.
type inspection struct {
	tree     *zkclient.Tree
	cluster  *kafkameta.Cluster
	plan     plan     // has no Peers or Derived if there is a ConfigError
	findings Findings // includes the cluster's, and the ConfigError
}

// inspect reads ZooKeeper and plans this host's node. It writes nothing.
func (h *Host) inspect(ctx context.Context) (*inspection, error) {
	return h.inspectWith(ctx, h.readTree)
}

func (h *Host) inspectWith(ctx context.Context, readTree func(context.Context) (*zkclient.Tree, error)) (*inspection, error) {
	if err := h.requireDirs(); err != nil {
		return nil, err
	}
	if err := h.mayImport(); err != nil {
		return nil, err
	}
	in := &inspection{}
	storedCluster := ""
	if !h.ZooKeeperOnly {
		var err error
		in.plan.Node, storedCluster, err = h.identity()
		if err != nil {
			return nil, err
		}
	}
	tree, err := readTree(ctx)
	if err != nil {
		return nil, err
	}
	in.tree = tree
	in.plan.Chroot, err = h.chroot(tree)
	if err != nil {
		return nil, err
	}
	in.cluster, err = kafkameta.Parse(tree, in.plan.Chroot, h.remembered(h.ExcludedTopics, h.record.ExcludedTopics)...)
	if err != nil {
		return nil, err
	}
	in.plan.ClusterID = in.cluster.ID()
	in.findings = slices.Clone(in.cluster.Findings)
	in.plan.SharedEnsemble = len(in.cluster.Others) > 0
	in.plan.KeepsSessions = !in.plan.SharedEnsemble // only a managed rollback can keep them
	if a := h.Config.Authorizer; a != nil {
		in.findings = append(in.findings, in.cluster.AccessFindings(a.SuperUsers, a.Open)...)
	}
	if err := h.compareClusterID(in, storedCluster); err != nil {
		return nil, err
	}
	h.excludeLost(in)
	h.excludeTopics(in)
	h.excludeCorrupt(in)
	if !h.ZooKeeperOnly {
		if err := h.compareReplicas(in); err != nil {
			return nil, err
		}
	}
	h.planRelease(ctx, in)
	h.planTakeover(in)
	if h.ConfigError != nil {
		in.findings.block("correct "+h.File+", or pass --override", "%v", h.ConfigError)
		return in, nil
	}
	if err := h.planNode(ctx, in, tree); err != nil {
		return nil, err
	}
	h.planExporter(in)
	return in, h.planServer(ctx, in)
}

const wrongEnsemble = "correct zookeeper.connect and its chroot, or --zookeeper-files"

// compareClusterID checks the ensemble against Kafka's meta.properties and against earlier steps.
func (h *Host) compareClusterID(in *inspection, stored string) error {
	found, earlier := in.plan.ClusterID, h.record.ClusterID
	changedSinceEarlierStep := earlier != "" && earlier != found
	switch {
	case stored != "" && stored != found:
		return fmt.Errorf("this host belongs to cluster %s, but the ZooKeeper ensemble holds cluster %s: %s", stored, found, wrongEnsemble)
	case changedSinceEarlierStep && h.record.Phase != rolledBack:
		return fmt.Errorf("this host was prepared for cluster %s, but the ZooKeeper ensemble holds cluster %s: %s; if the earlier step was wrong, undo it with %s",
			earlier, found, wrongEnsemble, h.command("migrate rollback"))
	case stored != "" || earlier == found: // the ID is confirmed
	case h.ZooKeeperOnly || h.ZooKeeperFiles == nil: // the host's own configuration has led to the znodes
	case in.cluster.HasTopicIDs:
		return fmt.Errorf("the ZooKeeper ensemble is of Kafka 2.8 or later, but this broker is older than 2.4: %s", wrongEnsemble)
	default:
		in.findings.warn("make sure that they are this cluster's, or run `migrate prepare` while Kafka is up",
			"this Kafka release stores no cluster ID, so --zookeeper-files was matched only by partition names")
	}
	return nil
}

// mayImport refuses to overwrite logs that a node has used.
func (h *Host) mayImport() error {
	switch {
	case h.rollingBack():
		return fmt.Errorf("a rollback is incomplete: run %s again", h.command("migrate rollback"))
	case h.record.Phase == finished:
		return fmt.Errorf("the migration of this host is finished: start the node with %s", h.command("server"))
	case h.nodeHasData():
		err := h.requireKafkaIdle()
		if errors.Is(err, errKafkaHasRun) {
			return fmt.Errorf("this host is already adopted, and %w", err)
		}
		return fmt.Errorf("this host is already adopted and barnabas has run on it: start the node with %s, or return to Kafka with %s",
			h.command("server"), h.command("migrate rollback"))
	case h.record.Phase == "" && exists(h.disks[0].data(raftDir)):
		return fmt.Errorf("%s holds a node's data, but %s is missing: restore that file", h.disks[0].data(), h.file(recordFile))
	}
	return nil
}

// nodeHasData reports whether the node may hold acknowledged writes. One without logs has none until it registers.
func (s *Site) nodeHasData() bool {
	if s.ZooKeeperOnly {
		return s.formed() && s.registered()
	}
	return s.formed()
}

func (h *Host) readTree(ctx context.Context) (*zkclient.Tree, error) {
	dirs := h.ZooKeeperFiles
	if dirs == nil && h.ZooKeeperOnly {
		dirs = h.zooKeeperDirs()
	}
	if dirs == nil {
		return h.readLive(ctx, "start it, or pass the directories of a stopped server with --zookeeper-files dataDir[,dataLogDir]")
	}
	files, err := zkclient.ReadFiles(dirs...)
	if err != nil {
		return nil, fmt.Errorf("cannot read ZooKeeper's files: %w", err)
	}
	mayLackDataLogDir := len(h.ZooKeeperFiles) == 1
	if files.Logs == 0 && mayLackDataLogDir {
		return nil, fmt.Errorf("%s has no transaction log, so its znodes are outdated: pass --zookeeper-files dataDir,dataLogDir", dirs[0])
	}
	return files.Tree(), nil
}

func (h *Host) readLive(ctx context.Context, remedy string) (*zkclient.Tree, error) {
	if len(h.ZooKeeper.Addrs) == 0 {
		return nil, fmt.Errorf("%s has no zookeeper.connect: only a broker that uses ZooKeeper can be migrated", h.File)
	}
	tree, err := zkclient.ReadLive(ctx, h.ZooKeeper)
	if errors.Is(err, zkclient.ErrLogin) {
		remedy = "pass the broker's credentials with --zookeeper-config, or run this as root while Kafka serves"
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read ZooKeeper at %s (%w): %s", strings.Join(h.ZooKeeper.Addrs, ","), err, remedy)
	}
	return tree, nil
}

func (h *Host) zooKeeperDirs() []string {
	dataDir := h.disks[0].source
	return slices.Compact([]string{dataDir, cmp.Or(h.Properties["datalogdir"], dataDir)})
}

func (h *Host) chroot(tree *zkclient.Tree) (string, error) {
	if !h.ZooKeeperOnly {
		if h.Chroot != "" {
			return "", errors.New("--chroot applies only to a zoo.cfg: a broker uses the chroot of its zookeeper.connect")
		}
		return h.ZooKeeper.Chroot, nil
	}
	chroot := cmp.Or(h.Chroot, h.record.Chroot)
	if chroot == "" && h.record.Phase == "" {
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
func (h *Host) compareReplicas(in *inspection) error {
	absent, matches := in.assigned(), 0
	var stray, missing []string
	for _, d := range h.disks {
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
			"the ZooKeeper ensemble assigns none of this broker's partitions to it (%s), so it probably belongs to another cluster", abbreviate(stray))
	} else if len(stray) > 0 {
		in.findings.warn("they stay where they are", "these directories are not assigned to this broker and will not be adopted: %s", abbreviate(stray))
	}
	if len(missing) > 0 {
		in.findings.block("mount all of log.dirs, leave the topic out with --exclude-topic, or "+wrongEnsemble, "broker %d is the last leader of %s in the ZooKeeper ensemble, but has no such logs", in.plan.Node, abbreviate(missing))
	}
	return nil
}

func partitionName(tp id.TopicPartition) string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }
