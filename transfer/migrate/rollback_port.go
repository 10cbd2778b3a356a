package migrate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides which nodes take part in a rollback, and connects them. The nodes have stopped, so each
// command opens the cluster port of its host's node, with that node's identity and keys.

// rollbackPort is the stopped node's cluster port.
type rollbackPort struct {
	Listen    string                 `json:"listen"`
	Directory id.DirectoryID         `json:"directory"`         // the node's identity
	Keys      []byte                 `json:"keys"`              // in PEM
	Foreign   bool                   `json:"foreign,omitempty"` // the operator has supplied Keys
	Peers     map[id.BrokerID]string `json:"peers"`             // the cluster ports of the nodes that take part
	Members   []id.DirectoryID       `json:"members"`           // the identities of the same nodes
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

const emptyStartRemedy = "before starting Kafka there, move the contents of log.dirs aside and keep them"

// rollbackPeers determines the brokers that take part.
func (rb *rollback) rollbackPeers(view *state.View, findings *Findings) *rollbackPort {
	port := &rollbackPort{
		Listen:  rb.Config.ClusterListen,
		Foreign: rb.Config.Certificate != "",
		Peers:   map[id.BrokerID]string{},
	}
	for _, b := range state.WithBrokerRole(view.RegisteredBrokers()) {
		switch {
		case slices.Contains(rb.Without, b.ID) || b.Directory == "":
			findings.warn(emptyStartRemedy, "broker %d is not rolled back", b.ID)
		case rb.record.Peers[b.ID] == "":
			remedy := fmt.Sprintf("move its replicas away with %s, stop it, "+
				"and repeat that command to unregister it. "+
				"Without a serving cluster, or if the other brokers are too few for its replicas, %s",
				shell.Barnabas("cluster remove", b.ID).Flag("--yes").Code(), leaveOutRemedy(fmt.Sprint(b.ID)))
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
		findings.block("move the contents of log.dirs aside and keep them, then start Kafka here",
			"this broker is unregistered or listed in --without")
	}
	if _, written, _ := rb.kafkaActivity(); len(written) > 0 && rb.overwriteKafka {
		findings.warn("its logs are kept in "+rb.retired(rb.disks[0]),
			"Kafka has written to %s since the adoption, and barnabas's records replace those", display.Abbreviate(written))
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

// openPort serves both exchanges, and the logs that followers may fetch, as record.Rollback describes.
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
	port, err := peer.New(peer.Config{
		Listen:      p.Listen,
		Advertise:   p.Peers[r.record.Node],
		Directory:   p.Directory,
		ClusterID:   r.record.ClusterID,
		Keys:        keys,
		Incarnation: rand.Uint64() | 1,
		MinLevel:    state.MinLevel,
		MaxLevel:    state.MaxLevel,
		Standing: func(d id.DirectoryID, _ id.Index) peer.Standing {
			if slices.Contains(p.Members, d) {
				return peer.Member
			}
			return peer.Unregistered
		},
	})
	if err != nil {
		return err
	}
	r.propose = &exchange[rollbackOffer, rollbackDecision]{
		name:      "migrate.rollback.propose",
		port:      port,
		self:      r.record.Node,
		peers:     p.Peers,
		followers: p.Controllers,
		file:      r.file(proposalFile),
		decide:    r.proposeRollback,
		version:   r.version,
		waiting:   r.Waiting,
		remedy: "stop barnabas and run `barnabas migrate rollback` there, even if it has run before. " +
			"If a broker is permanently lost, pass --without ID on all others",
	}
	if r.pause != nil {
		r.propose.remedy = "its node is still stopping, or its cluster port is blocked"
	}
	r.commit = &exchange[exportOffer, rollbackDecision]{
		name:    "migrate.rollback.commit",
		port:    port,
		self:    r.record.Node,
		peers:   p.Peers,
		file:    r.file(rollbackFile),
		decide:  r.decideCommit,
		waiting: r.Waiting,
		remedy:  "every broker must complete its export; run `barnabas migrate rollback` again where it has ended",
	}
	r.propose.register()
	r.commit.register()
	port.HandleLate(chunkMethod, r.handleChunk)
	return port.Start()
}
