package kafkameta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file has the blockers that protect data which Kafka cannot get from the stopped nodes. Each has a remedy for
// a cluster that serves. Without one, the operator names the topic or znode in --accept-loss, and Kafka gets what
// is available. barnabas's own files stay until the migration is finished.

// AcceptsLoss reports whether the operator has named a topic or znode in --accept-loss.
func (in *RollbackInput) AcceptsLoss(name string) bool {
	return slices.Contains(in.AcceptedLosses, name)
}

// acceptLossFlags returns the flags that name the topics or znodes, ready to paste.
func acceptLossFlags(names ...string) string {
	var flags []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		flags = append(flags, shell.Option("--accept-loss", name))
	}
	return "`" + strings.Join(flags, " ") + "`"
}

// loss describes one kind of data that Kafka cannot get.
type loss struct {
	problem string
	online  string // the remedy while barnabas serves
	outcome string // of --accept-loss
}

var (
	remoteRecords = loss{
		problem: "Kafka cannot read the remote records of tiered topics",
		online:  "copy the records that you need to other topics, then set remote.storage.enable=false and remote.log.delete.on.disable=true",
		outcome: "Kafka gets only their local records, and the others stay in the object store",
	}
	pendingRestore = loss{
		problem: "topics are still being restored",
		online:  "let barnabas finish the restore, or delete them",
		outcome: "their unfinished partitions return incomplete or empty, and the backup keeps the records",
	}
	malformedACLs = loss{
		problem: "ACL znodes are malformed and would stop Kafka's authorizer",
		online:  "correct or delete them",
		outcome: "they are left out, so Kafka treats their resources as having no ACL of their own",
	}
	openedResources = loss{
		problem: "this release of Kafka cannot hold ACLs that keep clients out",
		online:  "replace them with ACLs that it can hold, such as one for each topic's literal name, or delete them",
		outcome: "they are left out, so Kafka admits clients that barnabas refuses",
	}
	rootACL = loss{
		problem: "a manual rollback does not give ZooKeeper the ACL that has been set on the root since the switch",
		online:  "roll back without --manual, or open that ACL",
		outcome: "the root keeps its earlier ACL, which you can change with setAcl in zkCli.sh",
	}
)

// risk notes that a topic or znode would suffer a loss, for reportLosses.
func (p *planner) risk(l loss, name string) { p.losses[l] = append(p.losses[l], name) }

// requireLocalRecords notes the topics that have records only in the object store.
func (p *planner) requireLocalRecords(t *state.Topic) {
	if p.view.Tiered(t.Name) || p.view.HasTiers(t.ID) {
		p.risk(remoteRecords, t.Name)
	}
	if r, ok := p.view.TopicRestore(t.ID); ok && r.Pending > 0 {
		p.risk(pendingRestore, t.Name)
	}
}

// endTiering removes the settings of tiered storage from a topic that returns without its remote records.
func (p *planner) endTiering(topic string, values map[string]string) {
	if !slices.Contains(p.losses[remoteRecords], topic) {
		return
	}
	for _, key := range []string{
		setting.RemoteStorageEnable.Name, setting.RemoteLogCopyDisable.Name, setting.RemoteLogDeleteOnDisable.Name,
		setting.LocalRetentionBytes.Name, setting.LocalRetentionMs.Name,
	} {
		delete(values, key)
	}
}

// reportLosses blocks for each loss that the operator has not accepted, and warns of the others.
func (p *planner) reportLosses() {
	for l, names := range p.losses {
		var refused []string
		for _, name := range names {
			if p.AcceptsLoss(name) {
				p.warn(l.problem, l.outcome, name)
			} else {
				refused = append(refused, name)
			}
		}
		p.block(l.problem, fmt.Sprintf("%s. Without a serving cluster, pass %s on every host: %s",
			l.online, acceptLossFlags(refused...), l.outcome), refused...)
	}
	p.reportUnheld()
	for _, name := range p.AcceptedLosses {
		_, isTopic := p.view.Topic(name)
		_, isZnode := p.view.Znode(name)
		if !isTopic && !isZnode {
			p.warn("--accept-loss takes one topic or znode each time, and there is none with these names", "", name)
		}
	}
}

// reportUnheld reports the partitions for which the metadata names no participating broker with all records.
func (p *planner) reportUnheld() {
	const problem = "only brokers that are not rolled back may have all records of these partitions"
	var refused, topics []string
	for _, tp := range p.unheld {
		name := partitionName(tp.Topic, tp.Partition)
		if p.AcceptsLoss(tp.Topic) {
			p.warn(problem, NewestLogOutcome, name)
		} else {
			refused = append(refused, name)
			topics = append(topics, tp.Topic)
		}
	}
	p.block(problem, moveRemedy(p.Present)+". "+MissingLogRemedy(topics), refused...)
}

// moveRemedy says how the present brokers of a serving cluster get a partition that only an absent broker has.
func moveRemedy(present []id.BrokerID) string {
	targets := brokerList(present[:min(len(present), minInternalReplicas)])
	return fmt.Sprintf("with barnabas running on that broker too, move each with %s. "+
		"If the broker is lost, that command waits; give up the records that only it had with `barnabas topic elect TOPIC:PARTITION --unclean`",
		shell.Barnabas("topic reassign", "TOPIC:PARTITION").With("--brokers", targets).Flag("--yes").Code())
}

// NewestLogOutcome is the effect of --accept-loss on a partition whose complete log may be missing.
const NewestLogOutcome = "each returns with the newest log that a participating broker has, or empty if there is none"

// MissingLogRemedy says how such partitions of the topics return while the nodes are down.
func MissingLogRemedy(topics []string) string {
	return fmt.Sprintf("Without a serving cluster, pass %s on every host: %s. If a disk still has the complete log, "+
		"first copy that directory to any participating broker with `barnabas data export`, `barnabas data import` and `barnabas data put-back`",
		acceptLossFlags(topics...), NewestLogOutcome)
}
