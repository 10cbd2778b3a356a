package adoption

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkameta"
	"github.com/barnabas-mq/barnabas/migrate/internal/zkdata"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// This file is the coordinator's side of a rollback's first exchange (rollback_agree.go). From the offers of
// the stopped nodes it makes the proposal: the metadata that Kafka gets, and for each partition the
// authoritative log, to which all its replicas are exported.

// brokerLogs has the positions of each broker's logs, by partition name.
type brokerLogs map[id.BrokerID]map[string]kafkalog.Position

// proposeRollback chooses the newest metadata, as a Raft election would, and the authoritative log
// of each partition.
func (rb *rollback) proposeRollback(
	ctx context.Context, offerOf func(id.BrokerID) (*rollbackOffer, error),
) (*rollbackDecision, error) {
	port := rb.record.Rollback
	newest := &rollbackOffer{}
	logs := brokerLogs{}
	inChroot := map[string]bool{} // Options.InChroot of all hosts
	allRaiseReplicas := true
	for b := range port.Peers {
		offer, err := offerOf(b)
		if err != nil {
			return nil, err
		}
		for name, inside := range offer.InChroot {
			if other, named := inChroot[name]; named && other != inside {
				return nil, fmt.Errorf("/%s is in --inside-chroot on one host, and in --outside-chroot on another", name)
			}
			inChroot[name] = inside
		}
		logs[b] = offer.Logs
		allRaiseReplicas = allRaiseReplicas && offer.RaisesReplicas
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
	d.Input.RaisesReplicas = allRaiseReplicas
	view, plan, err := d.plan()
	if err != nil {
		return nil, err
	}
	findings := Findings(plan.Findings)
	findings.requireLeaders(d.chooseLogs(plan, logs), plan.WithLogs)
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

// chooseLogs fills in Leaders and Sources, and returns the partitions whose authoritative log is missing.
//
// The leader's log is chosen, with two exceptions. In a managed rollback (ReplacesFiles), a replica that has
// all of it and more wins. If the plan knows no leader to trust (Undecided), the newest log wins.
func (d *rollbackDecision) chooseLogs(plan *kafkameta.Rollback, logs brokerLogs) (leaderless []string) {
	for _, t := range plan.Topics {
		if kafkameta.Internal(t.Name) { // its logs are generated from the metadata
			continue
		}
		for i, p := range t.Partitions {
			name := replicaName(t.Name, int32(i))
			chosen, found := logs[p.Leader][name]
			for _, b := range p.Replicas {
				other, exists := logs[b][name]
				// While the nodes stop one by one, a replica can be elected without the last acks=1 records.
				addsRecords := d.Input.ReplacesFiles && found && other.Extends(chosen) && other.Start >= chosen.Start
				winsComparison := plan.Undecided[name] && exists && (!found || isNewer(other, chosen))
				if addsRecords || winsComparison {
					chosen = other
					found = true
					d.Sources[name] = b
				}
			}
			d.Leaders[name] = chosen
			if !found {
				leaderless = append(leaderless, name)
			}
		}
	}
	return leaderless
}

// isNewer compares the last leader epochs, and then the log end offsets.
func isNewer(a, b kafkalog.Position) bool {
	return cmp.Or(cmp.Compare(a.LastEpoch(), b.LastEpoch()), cmp.Compare(a.End, b.End)) > 0
}

func (f *Findings) requireLeaders(leaderless []string, present []id.BrokerID) {
	if len(leaderless) > 0 {
		f.block(kafkameta.MoveRemedy(present),
			"no participating broker has the last leader's log of %s", abbreviate(leaderless))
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
			"or roll back manually", "nodes %s were not migrated, and are a quorum", abbreviate(others))
	} else if len(others) > 0 {
		findings.warn("stop them afterwards", "nodes %s were not migrated, and keep running", abbreviate(others))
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
