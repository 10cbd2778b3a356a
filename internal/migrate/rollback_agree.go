package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/cluster/trust"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/migrate/kafkalog"
	"github.com/barnabas-mq/barnabas/internal/migrate/kafkameta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// rollbackOffer is the state in which one broker stopped.
type rollbackOffer struct {
	Index    id.Index
	Term     id.Term
	Snapshot []byte
	Logs     map[string]kafkalog.Position // by partition name
}

// rollbackDecision is the state that Kafka continues with.
type rollbackDecision struct {
	Snapshot []byte
	Input    kafkameta.RollbackInput
	Leaders  map[string]kafkalog.Position
}

func (d *rollbackDecision) plan() (*state.View, *kafkameta.Rollback, error) {
	s, err := state.Restore(bytes.NewReader(d.Snapshot), false)
	if err != nil {
		return nil, nil, err
	}
	plan, err := kafkameta.PlanRollback(s.View(), d.Input)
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
}

type rollbackExchange = exchange[rollbackOffer, rollbackDecision]

// agreeOnRollback returns once ZooKeeper is updated. The caller stops the port of a non-nil exchange.
func (h *Host) agreeOnRollback(ctx context.Context, report *RollbackReport) (*rollbackExchange, *rollbackDecision, error) {
	if exists(h.file(rollbackFile)) {
		x, err := h.openRollbackPort()
		if err != nil {
			return nil, nil, err
		}
		x.settle(ctx)
		d, err := x.stored()
		return x, d, err
	}
	offer, err := h.offerRollback(ctx, report)
	if err != nil {
		return nil, nil, err
	}
	token, err := digest(offer)
	if err != nil {
		return nil, nil, err
	}
	x, err := h.openRollbackPort()
	if err != nil {
		return nil, nil, err
	}
	d, err := x.agree(ctx, offer, token)
	if errors.Is(err, errNotIncluded) {
		err = fmt.Errorf("%w: start Kafka here with an empty log.dirs, so that it replicates from them", err)
	}
	return x, d, err
}

// offerRollback rehearses the export first, because barnabas cannot start again once the brokers have agreed.
func (h *Host) offerRollback(ctx context.Context, report *RollbackReport) (*rollbackOffer, error) {
	if h.ConfigError != nil {
		return nil, h.ConfigError
	}
	if _, err := h.readStoppedSource(ctx); err != nil {
		return nil, err
	}
	offer, view, err := readMetadata(h.disks[0].data(raftDir))
	if err != nil {
		return nil, err
	}
	port := h.rollbackPeers(view, &report.Findings)
	rehearsal := &RollbackReport{DryRun: true}
	if err := h.rehearse(ctx, offer.Snapshot, rehearsal); err != nil {
		return nil, err
	}
	if err := errors.Join(report.Findings.Err(), rehearsal.Findings.Err()); err != nil {
		return nil, err
	}
	replicas, err := h.localReplicas(view)
	if err != nil {
		return nil, err
	}
	for _, r := range slices.Concat(replicas...) {
		if offer.Logs[filepath.Base(r.Path)], err = kafkalog.ReadPosition(r.Path); err != nil {
			return nil, err
		}
	}
	if port.Keys, err = os.ReadFile(cmp.Or(h.Config.Certificate, h.disks[0].data(keysFile))); err != nil {
		return nil, err
	}
	h.record.Rollback = port
	return offer, h.enter(started)
}

// rollbackPeers determines the brokers that take part.
func (h *Host) rollbackPeers(view *state.View, findings *Findings) *rollbackPort {
	port := &rollbackPort{Listen: h.Config.ClusterListen, Foreign: h.Config.Certificate != "", Peers: map[id.BrokerID]string{}}
	for _, b := range state.WithBrokerRole(view.RegisteredBrokers()) {
		switch {
		case slices.Contains(h.Without, b.ID) || b.Directory == "":
			findings.warn("start Kafka there only with an empty log.dirs", "broker %d is not rolled back", b.ID)
		case h.record.Peers[b.ID] == "":
			findings.block(fmt.Sprintf("stop it before the others, so that it leads no partition, and pass --without %d", b.ID), "broker %d joined after the adoption", b.ID)
		default:
			port.Peers[b.ID], port.Members = joinAddress(b.Cluster.Host, int(b.Cluster.Port)), append(port.Members, b.Directory)
			if b.ID == h.record.Node {
				port.Directory = b.Directory
			}
		}
	}
	if port.Directory == "" {
		findings.block("start Kafka here with an empty log.dirs", "this broker is unregistered or listed in --without")
	}
	if _, written, _ := h.kafkaActivity(); len(written) > 0 {
		findings.warn("its logs are kept in "+h.retired(h.disks[0]), "Kafka has written to %s since the adoption, and barnabas's records replace those", abbreviate(written))
	}
	return port
}

func (h *Host) openRollbackPort() (*rollbackExchange, error) {
	p := h.record.Rollback
	keys, err := trust.Parse(p.Keys)
	if err == nil && !p.Foreign && keys.First() && keys.Signs() { // such a certificate lasts only an hour
		keys, err = trust.Found(keys.Signer, p.Directory, time.Now())
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the node's certificate: %w", err)
	}
	keys.Foreign = p.Foreign
	port, err := cluster.New(cluster.Config{
		Listen: p.Listen, Advertise: p.Peers[h.record.Node], Directory: p.Directory, ClusterID: h.record.ClusterID, Keys: keys,
		Incarnation: rand.Uint64() | 1, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel,
		Standing: func(d id.DirectoryID, _ id.Index) cluster.Standing {
			if slices.Contains(p.Members, d) {
				return cluster.Member
			}
			return cluster.Unregistered
		},
	})
	if err != nil {
		return nil, err
	}
	x := &rollbackExchange{
		name: "migrate.rollback", port: port, self: h.record.Node, peers: p.Peers, file: h.file(rollbackFile), decide: h.decideRollback, waiting: h.Waiting,
		remedy: "stop barnabas and run `barnabas migrate rollback` there, even if it has run before. If a broker is permanently lost, pass --without ID on all others",
	}
	x.register()
	return x, port.Start()
}

// readStoppedSource reads the ensemble that was adopted, and verifies that no Kafka broker uses it.
func (h *Host) readStoppedSource(ctx context.Context) (*kafkameta.Cluster, error) {
	tree, err := h.readLive(ctx, "stop barnabas on all hosts and start ZooKeeper with its old files")
	if err != nil {
		return nil, err
	}
	source, err := kafkameta.Parse(tree, h.record.Chroot)
	if err != nil {
		return nil, err
	}
	var findings Findings
	if source.ID() != h.record.ClusterID {
		findings.block("start the ensemble that was adopted", "ZooKeeper holds cluster %s instead of %s", source.ID(), h.record.ClusterID)
	}
	requireStopped(ctx, source, &findings)
	return source, findings.Err()
}

// decideRollback chooses the newest metadata, as a Raft election would, and writes it to ZooKeeper.
func (h *Host) decideRollback(ctx context.Context, offerOf func(id.BrokerID) (*rollbackOffer, error)) (*rollbackDecision, error) {
	newest, logs := &rollbackOffer{}, map[id.BrokerID]map[string]kafkalog.Position{}
	for b := range h.record.Rollback.Peers {
		offer, err := offerOf(b)
		if err != nil {
			return nil, err
		}
		if logs[b] = offer.Logs; cmp.Or(cmp.Compare(offer.Term, newest.Term), cmp.Compare(offer.Index, newest.Index)) > 0 {
			newest = offer
		}
	}
	source, err := h.readStoppedSource(ctx)
	if err != nil {
		return nil, err
	}
	d := h.newRollbackDecision(newest.Snapshot, source)
	view, plan, err := d.plan()
	if err != nil {
		return nil, err
	}
	var leaderless []string
	view.Topics(func(t *state.Topic) bool {
		for i := int32(0); i < t.Partitions && !kafkameta.Internal(t.Name); i++ {
			name := partitionName(id.TopicPartition{Topic: t.Name, Partition: i})
			position, ok := logs[plan.Leader(t.Name, i)][name]
			if d.Leaders[name] = position; !ok {
				leaderless = append(leaderless, name)
			}
		}
		return true
	})
	findings := Findings(plan.Findings)
	if len(leaderless) > 0 {
		findings.block("stop ZooKeeper, start barnabas, move their leadership to these brokers and repeat the rollback", "no participating broker has the last leader's log of %s", abbreviate(leaderless))
	}
	if err := findings.Err(); err != nil {
		return nil, err
	}
	if _, err := plan.Write(ctx, h.ZooKeeper); err != nil {
		return nil, fmt.Errorf("cannot update ZooKeeper (repeat the rollback before starting Kafka): %w", err)
	}
	return d, nil
}

func (h *Host) newRollbackDecision(snapshot []byte, source *kafkameta.Cluster) *rollbackDecision {
	return &rollbackDecision{Snapshot: snapshot, Leaders: map[string]kafkalog.Position{},
		Input: kafkameta.RollbackInput{Source: source, Release: cmp.Or(h.Release, h.record.Release), Properties: h.Properties, Now: time.Now()}}
}
