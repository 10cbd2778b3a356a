package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file finds the node's logs for a rollback, and reports those that it lacks.
//
// view is barnabas's metadata, and rb.record the stored state of this host's migration. Each disk is one of Kafka's
// log directories (its source), inside which the node has its data directory (site.go).

// localReplicas returns, for each disk, this broker's logs of the partitions in view. They include logs that view
// does not assign to it: another node may have newer metadata, or the operator may have copied them here.
func (rb *rollback) localReplicas(view *state.View) ([][]kafkalog.ExportReplica, error) {
	type located struct {
		disk int
		kafkalog.ExportReplica
	}
	found := map[id.TopicPartition]located{}
	for i, d := range rb.disks {
		paths, err := kafkalog.ListReplicas(d.data(partitionsDir))
		if err != nil {
			return nil, err
		}
		for tp, path := range paths {
			if !rb.isLogOf(view, tp, path) {
				continue
			}
			if other, isDuplicate := found[tp]; isDuplicate {
				wins, err := supersedes(path, other.Path)
				if err != nil {
					return nil, err
				}
				if !wins {
					continue
				}
			}
			topic, _ := view.Topic(tp.Topic)
			found[tp] = located{i, kafkalog.ExportReplica{
				Topic:     tp.Topic,
				Partition: tp.Partition,
				TopicID:   topic.ID,
				Path:      path,
				Adopted:   filepath.Join(d.source, filepath.Base(path)),
			}}
		}
	}
	replicas := make([][]kafkalog.ExportReplica, len(rb.disks))
	for _, l := range found {
		replicas[l.disk] = append(replicas[l.disk], l.ExportReplica)
	}
	return replicas, nil
}

// isLogOf reports whether a directory has a log of a partition in view, and not of a deleted topic with its name.
func (rb *rollback) isLogOf(view *state.View, tp id.TopicPartition, path string) bool {
	topic, isTopic := view.Topic(tp.Topic)
	if !isTopic || tp.Partition >= topic.Partitions || kafkameta.Internal(tp.Topic) { // those are generated from the metadata
		return false
	}
	stored, err := log.ReadMetadata(vfs.OS(), path)
	if err != nil { // the node would use it if it is assigned
		return rb.isAssigned(view, tp.Topic, tp.Partition)
	}
	return stored == topic.ID
}

func (rb *rollback) isAssigned(view *state.View, topic string, partition int32) bool {
	p, ok := view.Partition(topic, partition)
	return ok && slices.Contains(p.Replicas, rb.record.Node)
}

// supersedes compares two logs of one replica, which an interrupted move between disks leaves. As at the start of a
// node, the more advanced one is used. The other is retired with the node's data.
func supersedes(path, other string) (bool, error) {
	var positions []kafkalog.Position
	for _, dir := range []string{path, other} {
		l, err := kafkalog.ReadStoppedLog(dir)
		if errors.Is(err, fs.ErrNotExist) { // a running node has just completed the move
			return dir == other, nil
		}
		if err != nil {
			return false, unreadableLog(dir, err)
		}
		positions = append(positions, l.Position)
	}
	return isNewer(positions[0], positions[1]), nil
}

func unreadableLog(dir string, err error) error {
	return fmt.Errorf("%w: repair the disk, or stop the node and run %s, so that the rollback uses another copy",
		err, shell.Barnabas("data set-aside", absolute(dir)).Code())
}

// hasLostDisk reports whether a directory has left log.dirs. record.Disks is the number of directories at the last
// import, or at the last offer of a rollback.
func (rb *rollback) hasLostDisk() bool { return len(rb.disks) < rb.record.Disks }

// checkMissingLogs reports the replicas of which this broker has no log. port has the brokers that take part.
func (rb *rollback) checkMissingLogs(view *state.View, port *rollbackPort, findings *Findings) error {
	replicas, err := rb.localReplicas(view)
	if err != nil {
		return err
	}
	found := map[string]bool{}
	for _, r := range slices.Concat(replicas...) {
		found[replicaName(r.Topic, r.Partition)] = true
	}
	var fetched, accepted, refused, topics []string
	for t := range view.Topics {
		view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			name := replicaName(t.Name, n)
			switch {
			case kafkameta.Internal(t.Name), found[name], !slices.Contains(p.Replicas, rb.record.Node):
			case !rb.mayBeOnlyHolder(p, port):
				fetched = append(fetched, name)
			case slices.Contains(rb.AcceptedLosses, t.Name):
				accepted = append(accepted, name)
			default:
				refused = append(refused, name)
				topics = append(topics, t.Name)
			}
			return true
		})
	}
	const relist = "if their directory has left log.dirs and is intact, list it again"
	const onlyHolder = "this broker has no log of %s, and no other is known to have all records"
	if len(refused) > 0 {
		findings.block(relist+". "+kafkameta.MissingLogRemedy(topics), onlyHolder, display.Abbreviate(refused))
	}
	if len(accepted) > 0 {
		findings.warn(kafkameta.NewestLogOutcome, onlyHolder, display.Abbreviate(accepted))
	}
	if len(fetched) > 0 && rb.hasLostDisk() {
		findings.warn(relist+". Otherwise they are fetched from the other replicas during the pause, so allow for that with --max-pause",
			"log.dirs lacks a directory that was adopted, and the others have no log of %s", display.Abbreviate(fetched))
	}
	return nil
}

// mayBeOnlyHolder reports whether a partition may have committed records that only this broker can supply.
func (rb *rollback) mayBeOnlyHolder(p *state.Partition, port *rollbackPort) bool {
	// Unsure means that the metadata cannot tell which replica has the longest log.
	if p.Unsure || len(p.ISR) == 0 {
		return true
	}
	isOtherHolder := func(b id.BrokerID) bool { return b != rb.record.Node && port.Peers[b] != "" && p.HasCommitted(b) }
	return p.HasCommitted(rb.record.Node) && !slices.ContainsFunc(p.Replicas, isOtherHolder)
}

// completeLogsOfAddedDisk replays the journals of a stopped node, so that the directories of a disk that was not
// adopted can be moved to one that was. It does nothing while the node runs.
func (rb *rollback) completeLogsOfAddedDisk(d disk) error {
	lock := filepath.Join(d.source, lockFile)
	if !exists(lock) { // no node has used the directory
		return nil
	}
	var held locks
	defer held.release()
	err := held.take(lock, errNodeRunning)
	if errors.Is(err, errNodeRunning) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(replayJournal(filepath.Join(d.source, partitionsDir)), rb.replayJournals())
}
