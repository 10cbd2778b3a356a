package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// This file has the two exchanges of a rollback. In the first, each broker offers the state in which its node
// stopped, and the decision is the proposal (rollback_propose.go). Each broker then exports its logs for the
// proposal (rollback_export.go). In the second, it offers the outcome, and the decision commits the rollback.

// rollbackOffer is the state in which one broker stopped.
type rollbackOffer struct {
	// Index and Term show whose Snapshot of the metadata is the newest.
	Index    id.Index
	Term     id.Term
	Snapshot []byte
	Logs     map[string]kafkalog.Position // by partition name
	Voters   []id.DirectoryID             `json:",omitempty"`
	InChroot map[string]bool              `json:",omitempty"` // Options.InChroot
	// AcceptedLosses is Options.AcceptedLosses.
	AcceptedLosses []string `json:",omitempty"`
	// ConfigOverrides is Options.ConfigOverrides.
	ConfigOverrides kafkameta.Overrides `json:",omitempty"`

	// The offer's token does not cover these (agreeOnProposal).

	Version  string                `json:",omitempty"` // Host.Version
	TopicIDs map[string]id.TopicID `json:",omitempty"` // of the Logs, by topic name
	File     map[string]string     `json:",omitzero"`  // kafkameta.ReviewedProperties of the host's configuration
}

// rollbackDecision is the state that Kafka continues with.
type rollbackDecision struct {
	ID       uint64 `json:",string"`    // random; ties an export to the decision that it was made for
	Version  string `json:",omitempty"` // of barnabas on all hosts that made an offer
	Snapshot []byte // the newest metadata among the offers
	Input    kafkameta.RollbackInput
	Leaders  map[string]kafkalog.Position // the authoritative logs, by partition name
	// Sources has the brokers with the logs of Leaders. For any other partition, it is the plan's leader.
	Sources map[string]id.BrokerID `json:",omitempty"`
	// Unverified has the partitions whose log may lack committed records, which the operator has accepted.
	Unverified []string `json:",omitempty"`
	// ZooKeeper is set in a managed rollback.
	ZooKeeper *zkdata.Snapshot `json:",omitempty"`
}

// source returns the broker with a partition's authoritative log.
func (d *rollbackDecision) source(plan *kafkameta.Rollback, topic string, partition int32) id.BrokerID {
	if b, ok := d.Sources[replicaName(topic, partition)]; ok {
		return b
	}
	return plan.Partition(topic, partition).Leader
}

// plan returns the decided metadata, and its translation into Kafka's topics and znodes.
func (d *rollbackDecision) plan() (*state.View, *kafkameta.Rollback, error) {
	s, err := state.Restore(bytes.NewReader(d.Snapshot), false)
	if err != nil {
		return nil, nil, err
	}
	in := d.Input
	in.Leaders = d.Leaders
	plan, err := kafkameta.PlanRollback(s.View(), in)
	return s.View(), plan, err
}

// exportOffer is the outcome of one broker's export.
type exportOffer struct {
	Decision uint64 `json:",string"`
	Version  string `json:",omitempty"` // Host.Version
	Problem  string
}

// rollbackRun is a two-phase commit. The brokers agree on a proposal and export their logs for it.
// Only when all have succeeded is ZooKeeper updated; until then barnabas can start again. In a managed
// rollback, the agents take the place of the second exchange.
type rollbackRun struct {
	*rollback
	report *RollbackReport
	logs   map[string]*kafkalog.StoppedLog // by partition name; read-only once the port is open
	// topicIDs has the topics of logs, by name.
	topicIDs map[string]id.TopicID

	// These apply to a managed rollback.
	pause     *switchover.Pause     // nil until the agent has begun the pause
	following []*kafkalog.Following // the incremental exports of rollback_follow.go, by disk

	// openPort sets both exchanges, which share a port. They stay nil in a dry run.

	propose *exchange[rollbackOffer, rollbackDecision]
	commit  *exchange[exportOffer, rollbackDecision]
}

func (r *rollbackRun) close() {
	if r.commit != nil {
		r.commit.port.Stop()
	}
	for _, f := range r.following {
		_ = f.Close() // whatever is needed has been flushed
	}
}

// agree returns once ZooKeeper is updated.
func (r *rollbackRun) agree(ctx context.Context) (*rollbackDecision, error) {
	if exists(r.file(rollbackFile)) { // an earlier run has committed, and other brokers may still lack the decision
		if err := r.openPort(); err != nil {
			return nil, err
		}
		r.commit.settle(ctx)
		return r.commit.stored()
	}
	d, token, err := r.agreeOnProposal(ctx)
	if err != nil {
		return nil, err
	}
	return r.exportAndCommit(ctx, d, token)
}

// exportAndCommit is the second exchange. token is that of this host's offer in the first.
//
// A host exports nothing for the proposal of another release, and reports that as its problem, so that the
// coordinator aborts. But the brokers may have committed before this host was upgraded. The exchange then returns
// their decision, and the export of the earlier release is still staged.
func (r *rollbackRun) exportAndCommit(ctx context.Context, d *rollbackDecision, token string) (*rollbackDecision, error) {
	outcome := exportOffer{Decision: d.ID, Version: r.version}
	err := r.requireOwnVersion(d)
	if err == nil {
		_, err = r.stage(ctx, d)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil { // the coordinator must learn of it, so that it aborts instead of waiting
		outcome.Problem = err.Error()
		r.commit.remedy = "the rollback will then be aborted, because the export has failed here: " + err.Error()
	}
	return r.commit.agree(ctx, &outcome, fmt.Sprint(token, d.ID))
}

// agreeOnProposal also returns the token of this host's offer.
func (r *rollbackRun) agreeOnProposal(ctx context.Context) (*rollbackDecision, string, error) {
	offer, err := r.offer(ctx)
	if err != nil {
		return nil, "", err
	}
	token, err := digest(offer, r.record.Rollback.Peers)
	// These are set only now, so that the token equals that of earlier releases. A host that was upgraded after the
	// others have committed can then still obtain their decision.
	offer.Version = r.version
	offer.TopicIDs = r.topicIDs
	offer.File = kafkameta.ReviewedProperties(r.Properties)
	// The proposal of an earlier run may be outdated. A broker that still uses it supplies it again.
	err = errors.Join(err, removeAll([]string{r.file(proposalFile)}))
	if err != nil {
		return nil, "", err
	}
	if err := r.openPort(); err != nil {
		return nil, "", err
	}
	d, err := r.propose.agree(ctx, offer, token)
	if errors.Is(err, errNotIncluded) {
		err = fmt.Errorf("%w: interrupt the rollback there and repeat it on all hosts. "+
			"If it has completed there, move the contents of log.dirs aside and keep them, "+
			"then start Kafka here so that it replicates from them", err)
	}
	return d, token, err
}

// requireOwnVersion rejects the proposal of another release. Coordinators up to 0.11.0 do not compare versions.
func (r *rollbackRun) requireOwnVersion(d *rollbackDecision) error {
	return switchover.RequireSameVersion(r.propose.coordinator(), d.Version, r.record.Node, r.version)
}

// decideCommit writes the proposal to ZooKeeper if every broker has exported it.
func (r *rollbackRun) decideCommit(
	ctx context.Context, offerOf func(id.BrokerID) (*exportOffer, error),
) (*rollbackDecision, error) {
	const unchanged = "Nothing was changed: repeat the rollback on all brokers, or stop ZooKeeper and start barnabas"
	d, err := r.propose.stored()
	if err != nil {
		return nil, err
	}
	for _, b := range r.commit.participants() {
		switch offer, err := offerOf(b); {
		case err != nil:
			return nil, err
		case offer.Problem != "":
			return nil, fmt.Errorf("broker %d cannot export its logs: %s. %s", b, offer.Problem, unchanged)
		case offer.Version != r.version:
			return nil, fmt.Errorf("%w. %s", switchover.RequireSameVersion(r.record.Node, r.version, b, offer.Version), unchanged)
		case offer.Decision != d.ID:
			return nil, fmt.Errorf("broker %d has exported its logs for an earlier attempt. %s", b, unchanged)
		}
	}
	_, plan, err := d.plan()
	if err != nil {
		return nil, err
	}
	plan.Secret, err = digest(r.record.Rollback.Keys)
	if err == nil {
		_, err = plan.Write(ctx, r.ZooKeeper)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot update ZooKeeper (repeat the rollback before starting Kafka): %w", err)
	}
	return d, nil
}

// offer reads the state in which this broker stopped. It also stores record.Rollback, so that a repeated command
// can reach the other brokers after the node's data has been retired.
func (r *rollbackRun) offer(ctx context.Context) (*rollbackOffer, error) {
	if r.ConfigError != nil {
		return nil, r.ConfigError
	}
	if r.pause == nil { // a manual rollback needs the running ZooKeeper
		_, err := r.readStoppedSource(ctx)
		if err != nil {
			return nil, err
		}
	}
	offer, view, err := readMetadata(r.disks[0].data(raftDir))
	if err != nil {
		return nil, r.unreadableMetadata(err)
	}
	offer.InChroot = r.InChroot
	offer.ConfigOverrides = r.ConfigOverrides
	offer.AcceptedLosses = r.AcceptedLosses
	port := r.rollbackPeers(view, &r.report.Findings)
	if r.pause != nil {
		port.Attempt = r.pause.Attempt
		r.addControllers(port, view, r.pause.Members)
	}
	if r.hasLostDisk() {
		err = r.checkMissingLogs(view, port, &r.report.Findings)
	}
	err = cmp.Or(err, r.report.Findings.Err())
	if err == nil && !r.ZooKeeperOnly {
		err = r.readLogs(ctx, view)
	}
	if err != nil {
		return nil, err
	}
	for name, l := range r.logs {
		offer.Logs[name] = l.Position
	}
	keys, err := textfile.ReadPEM(cmp.Or(r.Config.Certificate, r.disks[0].data(keysFile)))
	if err != nil {
		return nil, err
	}
	port.Keys = []byte(keys)
	r.record.Rollback = port
	r.record.Disks = len(r.disks) // which the swap relies on
	return offer, r.enter(started)
}

// replayJournals completes the stopped node's segments with the records that only the journal has.
func (s *Site) replayJournals() error {
	for _, d := range s.disks {
		err := replayJournal(d.data(partitionsDir))
		if err != nil {
			return err
		}
	}
	return nil
}

func replayJournal(dir string) error {
	err := log.ReplayJournal(vfs.OS(), dir, slog.Default())
	if err != nil {
		return fmt.Errorf("%w; repair the disk or free space on it, then repeat the rollback", err)
	}
	return nil
}

func (r *rollbackRun) readLogs(ctx context.Context, view *state.View) error {
	err := r.replayJournals()
	if err != nil {
		return err
	}
	replicas, err := r.localReplicas(view)
	if err != nil {
		return err
	}
	r.logs = map[string]*kafkalog.StoppedLog{}
	r.topicIDs = map[string]id.TopicID{}
	for disk, onDisk := range replicas {
		read := kafkalog.ReadStoppedLog
		if r.following != nil {
			read = r.following[disk].ReadStoppedLog
		}
		logs := make([]*kafkalog.StoppedLog, len(onDisk))
		failures := make([]error, len(onDisk))
		err := parallel.For(ctx, len(onDisk), concurrentReads, func(_ context.Context, i int) error {
			logs[i], failures[i] = read(onDisk[i].Path)
			return nil
		})
		if err != nil {
			return err
		}
		for i, replica := range onDisk {
			switch {
			case failures[i] == nil:
				r.logs[filepath.Base(replica.Path)] = logs[i]
				r.topicIDs[replica.Topic] = replica.TopicID
			case r.isAssigned(view, replica.Topic, replica.Partition):
				return unreadableLog(replica.Path, failures[i])
			default:
				r.report.Findings.warn("", "%s is no replica of this broker, and is ignored because it cannot be read: %v", replica.Path, failures[i])
			}
		}
	}
	return nil
}

const concurrentReads = 4

// readStoppedSource reads the ensemble that was adopted, and verifies that no Kafka broker uses it.
func (rb *rollback) readStoppedSource(ctx context.Context) (*kafkameta.Cluster, error) {
	tree, err := rb.readLive(ctx, rb.ZooKeeper, "stop and disable barnabas on all hosts, and start ZooKeeper with its old files")
	if err != nil {
		return nil, err
	}
	source, err := kafkameta.Parse(tree, rb.record.Chroot, rb.record.ExcludedTopics...)
	if err != nil {
		return nil, err
	}
	var findings Findings
	if source.ID() != rb.record.ClusterID {
		findings.block("start the ensemble that was adopted",
			"ZooKeeper holds cluster %s instead of %s", source.ID(), rb.record.ClusterID)
	}
	requireStopped(ctx, source, &findings)
	return source, findings.Err()
}
