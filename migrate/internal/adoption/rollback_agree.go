package adoption

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/cluster/trust"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/parallel"
	"github.com/barnabas-mq/barnabas/internal/textfile"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkameta"
	"github.com/barnabas-mq/barnabas/migrate/internal/switchover"
	"github.com/barnabas-mq/barnabas/migrate/internal/zkdata"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// rollbackOffer is the state in which one broker stopped.
type rollbackOffer struct {
	Index    id.Index
	Term     id.Term
	Snapshot []byte
	Logs     map[string]kafkalog.Position // by partition name
	Voters   []id.DirectoryID             `json:",omitempty"`
	InChroot map[string]bool              `json:",omitempty"` // Options.InChroot
	// RaisesReplicas means that the host's release knows RollbackInput.RaisesReplicas.
	RaisesReplicas bool `json:",omitempty"`
}

// rollbackDecision is the state that Kafka continues with.
type rollbackDecision struct {
	ID       uint64 `json:",string"` // random
	Snapshot []byte
	Input    kafkameta.RollbackInput
	Leaders  map[string]kafkalog.Position
	// These apply to a managed rollback. Sources has the brokers with the logs of Leaders, where they are not the
	// plan's leaders.
	Sources   map[string]id.BrokerID `json:",omitempty"`
	ZooKeeper *zkdata.Snapshot       `json:",omitempty"`
}

// source returns the broker with a partition's authoritative log.
func (d *rollbackDecision) source(plan *kafkameta.Rollback, topic string, partition int32) id.BrokerID {
	if b, ok := d.Sources[replicaName(topic, partition)]; ok {
		return b
	}
	return plan.Leader(topic, partition)
}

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

// rollbackPort is the stopped node's cluster port.
type rollbackPort struct {
	Listen    string                 `json:"listen"`
	Directory id.DirectoryID         `json:"directory"`
	Keys      []byte                 `json:"keys"`
	Foreign   bool                   `json:"foreign,omitempty"`
	Peers     map[id.BrokerID]string `json:"peers"`
	Members   []id.DirectoryID       `json:"members"`
	// These apply to a managed rollback. Controllers are the Peers without logs.
	Controllers []id.BrokerID `json:"controllers,omitempty"`
	Attempt     string        `json:"attempt,omitempty"`
}

// brokers returns the cluster ports of the Peers with logs.
func (p *rollbackPort) brokers() map[id.BrokerID]string {
	brokers := maps.Clone(p.Peers)
	maps.DeleteFunc(brokers, func(b id.BrokerID, _ string) bool { return slices.Contains(p.Controllers, b) })
	return brokers
}

// exportOffer is the outcome of one broker's export.
type exportOffer struct {
	Decision uint64 `json:",string"`
	Problem  string
}

// rollbackRun is a two-phase commit. The brokers agree on a proposal and export their logs for it.
// Only when all have succeeded is ZooKeeper updated; until then barnabas can start again. In a managed
// rollback, the agents take the place of the second exchange.
type rollbackRun struct {
	*rollback
	report *RollbackReport
	logs   map[string]*kafkalog.StoppedLog // by partition name; read-only once the port is open

	// These apply to a managed rollback.
	pause     *switchover.Pause
	following []*kafkalog.Following // by disk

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
	if exists(r.file(rollbackFile)) {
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
	outcome := exportOffer{Decision: d.ID}
	_, err = r.stage(ctx, d)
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
	// This is no part of the token, so that a host that has been upgraded can continue with the decision of release 0.9.0.
	offer.RaisesReplicas = true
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
		err = fmt.Errorf("%w: interrupt the rollback there and repeat it on all hosts. If it has completed there, move the contents of log.dirs aside and keep them, "+
			"then start Kafka here so that it replicates from them", err)
	}
	return d, token, err
}

// decideCommit writes the proposal to ZooKeeper if every broker has exported it.
func (r *rollbackRun) decideCommit(ctx context.Context, offerOf func(id.BrokerID) (*exportOffer, error)) (*rollbackDecision, error) {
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

// offer reads the state in which this broker stopped.
func (r *rollbackRun) offer(ctx context.Context) (*rollbackOffer, error) {
	if r.ConfigError != nil {
		return nil, r.ConfigError
	}
	if r.pause == nil {
		_, err := r.readStoppedSource(ctx)
		if err != nil {
			return nil, err
		}
	}
	offer, view, err := readMetadata(r.disks[0].data(raftDir))
	if err != nil {
		return nil, err
	}
	offer.InChroot = r.InChroot
	port := r.rollbackPeers(view, &r.report.Findings)
	if r.pause != nil {
		port.Attempt = r.pause.Attempt
		r.addControllers(port, view, r.pause.Members)
	}
	if err := r.report.Findings.Err(); err != nil {
		return nil, err
	}
	err = r.requireAllReplicas(view)
	if err == nil && !r.ZooKeeperOnly {
		err = r.readLogs(ctx, view)
	}
	if err != nil {
		return nil, err
	}
	for name, l := range r.logs {
		offer.Logs[name] = l.Position
	}
	keys, err := textfile.Read(cmp.Or(r.Config.Certificate, r.disks[0].data(keysFile)))
	if err != nil {
		return nil, err
	}
	port.Keys = []byte(keys)
	r.record.Rollback = port
	r.record.Disks = len(r.disks) // which the swap relies on
	return offer, r.enter(started)
}

func (s *Site) replayJournals() error {
	for _, d := range s.disks {
		err := log.ReplayJournal(vfs.OS(), d.data(partitionsDir), slog.Default())
		if err != nil {
			return fmt.Errorf("%w; repair the disk or free space on it, then repeat the rollback", err)
		}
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
	for disk, onDisk := range replicas {
		read := kafkalog.ReadStoppedLog
		if r.following != nil {
			read = r.following[disk].ReadStoppedLog
		}
		logs := make([]*kafkalog.StoppedLog, len(onDisk))
		err := parallel.For(ctx, len(onDisk), concurrentReads, func(_ context.Context, i int) (err error) {
			logs[i], err = read(onDisk[i].Path)
			return err
		})
		if err != nil {
			return err
		}
		for i, l := range logs {
			r.logs[filepath.Base(onDisk[i].Path)] = l
		}
	}
	return nil
}

const concurrentReads = 4

const emptyStartRemedy = "before starting Kafka there, move the contents of log.dirs aside and keep them"

// rollbackPeers determines the brokers that take part.
func (rb *rollback) rollbackPeers(view *state.View, findings *Findings) *rollbackPort {
	port := &rollbackPort{Listen: rb.Config.ClusterListen, Foreign: rb.Config.Certificate != "", Peers: map[id.BrokerID]string{}}
	for _, b := range state.WithBrokerRole(view.RegisteredBrokers()) {
		switch {
		case slices.Contains(rb.Without, b.ID) || b.Directory == "":
			findings.warn(emptyStartRemedy, "broker %d is not rolled back", b.ID)
		case rb.record.Peers[b.ID] == "":
			remedy := fmt.Sprintf("move its replicas away with `barnabas cluster remove %d --yes`, stop it, and repeat that command "+
				"to unregister it. If the other brokers are too few for its replicas, %s", b.ID, leaveOutRemedy(fmt.Sprint(b.ID)))
			findings.block(remedy, "broker %d joined after the adoption, so it has no Kafka to return to", b.ID)
		default:
			port.Peers[b.ID] = clusterAddress(b)
			port.Members = append(port.Members, b.Directory)
			if b.ID == rb.record.Node {
				port.Directory = b.Directory
			}
		}
	}
	for _, b := range rb.absentBrokers(port.Peers) {
		isRegistered := slices.ContainsFunc(view.RegisteredBrokers(), func(r *state.Broker) bool { return r.ID == b })
		if !isRegistered {
			findings.warn(emptyStartRemedy, "broker %d has been removed since the switch, and is not rolled back", b)
		}
	}
	if port.Directory == "" && !rb.ZooKeeperOnly {
		findings.block("move the contents of log.dirs aside and keep them, then start Kafka here", "this broker is unregistered or listed in --without")
	}
	if _, written, _ := rb.kafkaActivity(); len(written) > 0 && rb.overwriteKafka {
		findings.warn("its logs are kept in "+rb.retired(rb.disks[0]), "Kafka has written to %s since the adoption, and barnabas's records replace those", abbreviate(written))
	}
	return port
}

// addControllers lets the controller-only nodes among members take part, because the newest metadata may be theirs.
func (rb *rollback) addControllers(port *rollbackPort, view *state.View, members []id.BrokerID) {
	for _, b := range view.RegisteredBrokers() {
		if !b.ControllerOnly || !slices.Contains(members, b.ID) {
			continue
		}
		port.Peers[b.ID] = clusterAddress(b)
		port.Members = append(port.Members, b.Directory)
		port.Controllers = append(port.Controllers, b.ID)
		if b.ID == rb.record.Node {
			port.Directory = b.Directory
		}
	}
}

func clusterAddress(b *state.Broker) string { return joinAddress(b.Cluster.Host, int(b.Cluster.Port)) }

func (r *rollbackRun) openPort() error {
	p := r.record.Rollback
	keys, err := trust.Parse(p.Keys)
	// A node's first certificate lasts only an hour. It can be renewed here if the node has the CA's key.
	isShortLived := err == nil && !p.Foreign && keys.First()
	if isShortLived && keys.Signs() {
		keys, err = trust.Found(keys.Signer, p.Directory, time.Now())
	}
	if err != nil {
		return fmt.Errorf("cannot use the node's certificate: %w", err)
	}
	keys.Foreign = p.Foreign
	port, err := cluster.New(cluster.Config{
		Listen: p.Listen, Advertise: p.Peers[r.record.Node], Directory: p.Directory, ClusterID: r.record.ClusterID, Keys: keys,
		Incarnation: rand.Uint64() | 1, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel,
		Standing: func(d id.DirectoryID, _ id.Index) cluster.Standing {
			if slices.Contains(p.Members, d) {
				return cluster.Member
			}
			return cluster.Unregistered
		},
	})
	if err != nil {
		return err
	}
	r.propose = &exchange[rollbackOffer, rollbackDecision]{
		name: "migrate.rollback.propose", port: port, self: r.record.Node, peers: p.Peers, followers: p.Controllers, file: r.file(proposalFile), decide: r.proposeRollback, waiting: r.Waiting,
		remedy: "stop barnabas and run `barnabas migrate rollback` there, even if it has run before. If a broker is permanently lost, pass --without ID on all others",
	}
	if r.pause != nil {
		r.propose.remedy = "its node is still stopping, or its cluster port is blocked"
	}
	r.commit = &exchange[exportOffer, rollbackDecision]{
		name: "migrate.rollback.commit", port: port, self: r.record.Node, peers: p.Peers, file: r.file(rollbackFile), decide: r.decideCommit, waiting: r.Waiting,
		remedy: "every broker must complete its export; run `barnabas migrate rollback` again where it has ended",
	}
	r.propose.register()
	r.commit.register()
	port.HandleLate(chunkMethod, r.handleChunk)
	return port.Start()
}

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
		findings.block("start the ensemble that was adopted", "ZooKeeper holds cluster %s instead of %s", source.ID(), rb.record.ClusterID)
	}
	requireStopped(ctx, source, &findings)
	return source, findings.Err()
}
