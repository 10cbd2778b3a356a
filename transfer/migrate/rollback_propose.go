package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// This file is the coordinator's side of a rollback's first exchange (rollback_agree.go). From the offers of
// the stopped nodes it makes the proposal: the metadata that Kafka gets, and for each partition the
// authoritative log, to which all its replicas are exported.

// brokerLogs has the offers of the participating nodes, for the positions of their logs.
type brokerLogs map[id.BrokerID]*rollbackOffer

// position returns a broker's log of a partition, unless it has none or one of a deleted topic with that name.
func (l brokerLogs) position(b id.BrokerID, t kafkameta.Topic, partition int32) (kafkalog.Position, bool) {
	offer := l[b]
	if offer == nil {
		return kafkalog.Position{}, false
	}
	position, exists := offer.Logs[replicaName(t.Name, partition)]
	topicID, isKnown := offer.TopicIDs[t.Name]
	isNamesake := isKnown && topicID != t.ID
	return position, exists && !isNamesake
}

// newest returns the first of the brokers with the newest log of a partition, or NoBroker if none has a log.
func (l brokerLogs) newest(brokers []id.BrokerID, t kafkameta.Topic, partition int32) id.BrokerID {
	source := id.NoBroker
	var chosen kafkalog.Position
	for _, b := range brokers {
		position, exists := l.position(b, t, partition)
		wins := source == id.NoBroker || isNewer(position, chosen)
		if exists && wins {
			source, chosen = b, position
		}
	}
	return source
}

// files returns RollbackInput.Files for the brokers.
func (l brokerLogs) files(brokers []id.BrokerID) map[id.BrokerID]map[string]string {
	files := map[id.BrokerID]map[string]string{}
	for _, b := range brokers {
		files[b] = l[b].File
	}
	return files
}

// proposeRollback chooses the newest metadata, as a Raft election would, and the authoritative log
// of each partition.
func (rb *rollback) proposeRollback(
	ctx context.Context, offerOf func(id.BrokerID) (*rollbackOffer, error),
) (*rollbackDecision, error) {
	port := rb.record.Rollback
	newest := &rollbackOffer{}
	logs := brokerLogs{}
	inChroot := map[string]bool{}      // Options.InChroot of all hosts
	var acceptedLosses []string        // likewise
	overrides := kafkameta.Overrides{} // likewise
	for b := range port.Peers {
		offer, err := offerOf(b)
		if err != nil {
			return nil, err
		}
		if err := switchover.RequireSameVersion(rb.record.Node, rb.version, b, offer.Version); err != nil {
			return nil, err
		}
		if err := overrides.Merge(offer.ConfigOverrides); err != nil {
			return nil, fmt.Errorf("%w: pass the same flags on every host", err)
		}
		for name, inside := range offer.InChroot {
			if other, named := inChroot[name]; named && other != inside {
				return nil, fmt.Errorf("/%s is in --inside-chroot on one host, and in --outside-chroot on another", name)
			}
			inChroot[name] = inside
		}
		logs[b] = offer
		acceptedLosses = append(acceptedLosses, offer.AcceptedLosses...)
		if cmp.Or(cmp.Compare(offer.Term, newest.Term), cmp.Compare(offer.Index, newest.Index)) > 0 {
			newest = offer
		}
	}
	mode := manualMode
	readSource := rb.readStoppedSource
	if port.Attempt != "" { // only an agent names its attempt
		mode = managedMode
		readSource = rb.readAdoptedSource
	}
	source, err := readSource(ctx)
	if err != nil {
		return nil, err
	}
	d := rb.newRollbackDecision(newest.Snapshot, source, port, mode)
	d.Input.InChroot = inChroot
	d.Input.AcceptedLosses = slices.Compact(slices.Sorted(slices.Values(acceptedLosses)))
	d.Input.Files = logs.files(d.Input.Present)
	d.Input.Overrides = overrides
	view, plan, err := d.plan()
	if err != nil {
		return nil, err
	}
	findings := Findings(plan.Findings)
	findings.requireLogs(d.chooseLogs(plan, logs))
	if mode == managedMode {
		rb.requireVoters(view, newest.Voters, port.Members, &findings)
	}
	err = findings.Err()
	if err == nil && mode == managedMode {
		d.ZooKeeper, err = rb.zooKeeperSnapshot(view, plan, d.Input)
	}
	return d, err
}

func (rb *rollback) newRollbackDecision(
	snapshot []byte, source *kafkameta.Cluster, port *rollbackPort, mode rollbackMode,
) *rollbackDecision {
	return &rollbackDecision{
		ID:       rand.Uint64(),
		Version:  rb.version,
		Snapshot: snapshot,
		Leaders:  map[string]kafkalog.Position{},
		Sources:  map[string]id.BrokerID{},
		Input: kafkameta.RollbackInput{
			Source:         source,
			Release:        cmp.Or(rb.Release, rb.record.Release),
			Properties:     rb.Properties,
			Now:            time.Now(),
			Present:        slices.Sorted(maps.Keys(port.brokers())),
			ReplacesFiles:  mode == managedMode,
			RaisesReplicas: true,
			InChroot:       rb.InChroot,
			Overrides:      rb.ConfigOverrides,
			AcceptedLosses: rb.AcceptedLosses,
		},
	}
}

// readAdoptedSource returns the cluster as it was adopted, for when ZooKeeper is not running.
func (rb *rollback) readAdoptedSource(context.Context) (*kafkameta.Cluster, error) {
	offer, err := rb.readOwnOffer()
	return offer.Cluster, err
}

// readOwnOffer returns this broker's state at the adoption. The result is never nil.
func (s *Site) readOwnOffer() (*adoptionOffer, error) {
	offer := new(adoptionOffer)
	return offer, readPacked(s.file(offerFile), offer)
}

// chooseLogs fills in Leaders, Sources and Unverified. It returns the partitions whose records should be on a
// participating broker, and are not.
func (d *rollbackDecision) chooseLogs(plan *kafkameta.Rollback, logs brokerLogs) (missing []id.TopicPartition) {
	for _, t := range plan.Topics {
		if kafkameta.Internal(t.Name) { // its logs are generated from the metadata
			continue
		}
		for n := range int32(len(t.Partitions)) {
			name := replicaName(t.Name, n)
			// holders.Candidates are participating brokers, the newest of whose logs has all committed records.
			// There are none if the metadata cannot show that.
			holders := plan.Holders[name]
			source := d.completeLog(holders, logs, t, n)
			switch {
			case source != id.NoBroker:
			case d.Input.AcceptsLoss(t.Name):
				source = logs.newest(d.Input.Present, t, n)
				d.Unverified = append(d.Unverified, name)
			case len(holders.Candidates) > 0: // otherwise the plan has reported it
				missing = append(missing, id.TopicPartition{Topic: t.Name, Partition: n})
			}
			if source == id.NoBroker { // all replicas are empty
				d.Leaders[name] = kafkalog.Position{}
				continue
			}
			d.Sources[name] = source
			d.Leaders[name], _ = logs.position(source, t, n)
		}
	}
	return missing
}

// completeLog returns a broker whose log has all committed records of a partition, or NoBroker.
//
// That is the leader, with two exceptions. The newest log of the candidates wins if there is no leader to trust, if
// its log is lost, or if it does not return as a replica: no export would then notice that corruption has shortened
// its log. In a managed rollback (ReplacesFiles), a replica that has all of the chosen log and more wins.
func (d *rollbackDecision) completeLog(h kafkameta.Holders, logs brokerLogs, t kafkameta.Topic, n int32) id.BrokerID {
	source := h.Leader
	_, hasLog := logs.position(source, t, n)
	if !hasLog || !slices.Contains(t.Partitions[n].Replicas, source) {
		source = logs.newest(h.Candidates, t, n)
	}
	if source == id.NoBroker || !d.Input.ReplacesFiles {
		return source
	}
	// While the nodes stop one by one, a replica can be elected without the last acks=1 records.
	for _, b := range h.Replicas {
		chosen, _ := logs.position(source, t, n)
		other, exists := logs.position(b, t, n)
		if exists && other.Extends(chosen) && other.Start >= chosen.Start {
			source = b
		}
	}
	return source
}

// warnOfUnverifiedLogs says what each partition of Unverified returns with.
func (d *rollbackDecision) warnOfUnverifiedLogs(findings *Findings) {
	for _, name := range d.Unverified {
		position := d.Leaders[name]
		if position.Start == position.End {
			findings.warn("", "%s returns empty", name)
		} else {
			findings.warn("", "%s returns with the offsets %d to %d of broker %d's log, which may not be all",
				name, position.Start, position.End-1, d.Sources[name])
		}
	}
}

// isNewer compares the last leader epochs, and then the log end offsets.
func isNewer(a, b kafkalog.Position) bool {
	return cmp.Or(cmp.Compare(a.LastEpoch(), b.LastEpoch()), cmp.Compare(a.End, b.End)) > 0
}

func (f *Findings) requireLogs(missing []id.TopicPartition) {
	var names, topics []string
	for _, tp := range missing {
		names = append(names, partitionName(tp))
		topics = append(topics, tp.Topic)
	}
	if len(missing) > 0 {
		f.block("if a directory of log.dirs is missing or a log was set aside, put it back. "+kafkameta.MissingLogRemedy(topics),
			"no participating broker has the last leader's log of %s, or another that was in sync", display.Abbreviate(names))
	}
}

// requireVoters blocks if the voters that a managed rollback does not stop are a quorum. They could go on
// accepting writes, and may have metadata that no member has.
func (rb *rollback) requireVoters(view *state.View, voters, members []id.DirectoryID, findings *Findings) {
	var others []string
	for _, voter := range voters {
		b, known := view.BrokerByDirectory(voter)
		registered := known && b.Liveness != state.Unregistered // a removed node has stopped, and keeps its vote for a moment
		if registered && !slices.Contains(members, voter) && !slices.Contains(rb.Without, b.ID) {
			others = append(others, fmt.Sprint(b.ID))
		}
	}
	if len(others) > len(voters)/2 {
		findings.block("remove them one at a time with `barnabas cluster remove ID --yes`, so that the others take their votes, "+
			"or stop them and name each in --without on every host, or roll back manually", "nodes %s were not migrated, and are a quorum", display.Abbreviate(others))
	} else if len(others) > 0 {
		findings.warn("stop them afterwards", "nodes %s were not migrated, and keep running", display.Abbreviate(others))
	}
}

// zooKeeperSnapshot returns what replaces the files of each ZooKeeper server in a managed rollback.
func (rb *rollback) zooKeeperSnapshot(
	view *state.View, plan *kafkameta.Rollback, in kafkameta.RollbackInput,
) (*zkdata.Snapshot, error) {
	var adopted zkclient.Tree
	err := readPacked(rb.file(znodesFile), &adopted)
	if err != nil {
		return nil, err
	}
	tree, err := plan.Tree(view, in, &adopted)
	if err != nil {
		return nil, err
	}
	return zkdata.Encode(tree), nil
}
