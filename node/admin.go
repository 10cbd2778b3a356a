package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/cluster/trust"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var _ console.Node = (*node)(nil)

// Unhealthy lists what an operator should look at.
func (n *node) Unhealthy() (why []console.Reason) {
	if conflict := n.conflict.text(); conflict != "" {
		why = append(why, console.Reason{Name: display.ReasonConflict, Detail: conflict})
	}
	why = append(why, n.availabilityReasons()...)
	if lost := n.authorityLost(); lost != "" {
		why = append(why, console.Reason{Name: "certificates", Detail: lost})
	}
	if unresolved := n.unresolved.text(); unresolved != "" {
		why = append(why, console.Reason{Name: "dns", Detail: unresolved})
	}
	return append(why, n.replicasQuery.get(n.unhealthyReplicas)...)
}

func (n *node) unhealthyReplicas() (why []console.Reason) {
	for _, u := range n.parts.Unknown() {
		why = append(why, console.Reason{Name: "unknown directory", Detail: u.Path + ": " + u.Why})
	}
	for l := range n.parts.Logs(nil) {
		if l.Failure != nil {
			why = append(why, console.Reason{Name: "replica failed", Detail: fmt.Sprintf("%s-%d: %v", l.Topic, l.Partition, l.Failure)})
		}
	}
	return why
}

// status is what /v1/status shows.
type status struct {
	ClusterID  string              `json:"clusterId"`
	Directory  id.DirectoryID      `json:"directory"`
	Broker     id.BrokerID         `json:"broker"`
	Epoch      id.BrokerEpoch      `json:"epoch"`
	Version    string              `json:"version"`
	Controller id.BrokerID         `json:"controller"`
	Leader     id.DirectoryID      `json:"raftLeader"`
	Term       id.Term             `json:"raftTerm"`
	Index      id.Index            `json:"appliedIndex"`
	Level      uint32              `json:"level"`
	Members    []raftmeta.Member   `json:"members"`
	Brokers    []brokerStatus      `json:"brokers"`
	Logs       []partition.LogInfo `json:"logs"`
}

type brokerStatus struct {
	ID    id.BrokerID    `json:"id"`
	Epoch id.BrokerEpoch `json:"epoch"`
	Live  bool           `json:"live"`
	Kafka string         `json:"kafka"`
	Dirs  []dirStatus    `json:"dirs,omitempty"` // only with several log.dirs

	ControllerOnly bool `json:"controllerOnly,omitempty"`
}

// dirStatus describes a log directory from the metadata, even if its broker is down.
type dirStatus struct {
	Path     string   `json:"path"`
	Lost     bool     `json:"lost"`
	Replicas []string `json:"replicas"`
}

func dirsOf(v *state.View, b *state.Broker) []dirStatus {
	if b.Dirs == nil {
		return nil
	}
	out := make([]dirStatus, len(b.Dirs))
	for i, d := range b.Dirs {
		out[i] = dirStatus{d.Path, d.Lost, []string{}}
	}
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			if slices.Contains(p.Replicas, b.ID) {
				in := &out[v.DirOf(b.ID, t.ID, n)]
				in.Replicas = append(in.Replicas, fmt.Sprintf("%s-%d", t.Name, n))
			}
			return true
		})
		return true
	})
	return out
}

// Status describes this node and what it knows of the cluster.
func (n *node) Status() any {
	v, lead := n.raft.View(), n.raft.Leader()
	self, epoch := n.selfEpoch()
	controller, _ := v.Controller()
	s := status{
		ClusterID: v.ClusterID(), Directory: n.dir.Directory, Broker: self, Epoch: epoch, Version: n.cfg.Version, Controller: controller,
		Leader: lead.ID, Term: lead.Term, Index: v.Index(), Level: v.Level(), Members: n.raft.Members(), Logs: n.parts.DescribeLogs(),
	}
	v.Brokers(func(b *state.Broker) bool {
		if b.Liveness == state.Unregistered {
			return true
		}
		bs := brokerStatus{ID: b.ID, Epoch: b.Epoch, Live: b.Liveness == state.Live, Dirs: dirsOf(v, b), ControllerOnly: b.ControllerOnly}
		if len(b.Endpoints) > 0 {
			bs.Kafka = hostPort(b.Endpoints[0])
		}
		s.Brokers = append(s.Brokers, bs)
		return true
	})
	return s
}

// access returns the admin port's access control, or nil if no listener authenticates clients and
// there is no authorizer.
func (n *node) access() *console.Access {
	var logins []*broker.SASL
	certified := false
	for _, l := range n.cfg.Listeners {
		certified = certified || l.TLS != nil && l.TLS.ClientAuth == "required"
		if l.SASL != nil {
			logins = append(logins, &broker.SASL{Mechanisms: l.SASL.Mechanisms, Passwords: l.SASL.Passwords})
		}
	}
	if logins == nil && !certified && n.authorizer == nil {
		return nil
	}
	return &console.Access{Authorizer: n.authorizer, Names: principalRule(n.cfg.AdminTLS), Password: func(user, password string) bool {
		return broker.RightPassword(n.raft.View(), logins, user, password)
	}, IsUser: func(user string) bool { return broker.IsUser(n.raft.View(), logins, user) }}
}

// changesByConsole reports whether the web console allows changes. By default that needs access
// control or a loopback address, since anyone who reaches the port could make them otherwise.
func (n *node) changesByConsole(access *console.Access) bool {
	if said := n.cfg.ConsoleChanges; said != nil {
		return *said
	}
	host, _, err := net.SplitHostPort(n.cfg.AdminListen)
	return access != nil || err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// await waits for one of this node's events.
func (n *node) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-n.stopped:
		return raftmeta.ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// InitCluster bootstraps a cluster with this node as its first voter, waits until it serves
// clients, and returns the cluster ID. If user is not empty, it is created as the first user.
func (n *node) InitCluster(ctx context.Context, user, password string) (string, error) {
	if a := n.authorizer; user != "" && a != nil && !a.Super(acl.Client{Principal: "User:" + user}) {
		return "", fmt.Errorf("user %s would have no permissions: add User:%s to super.users on each node and restart this one", user, user)
	}
	if err := n.await(ctx, n.started); err != nil {
		return "", fmt.Errorf("this node has not started yet (see its log): %w", err)
	}
	n.bootstrapMu.Lock()
	defer n.bootstrapMu.Unlock()
	has, err := n.raft.HasState()
	switch {
	case err != nil:
		return "", err
	case has && n.autoInitialized.Load() && user == "" && n.access() == nil:
		// Scripts run `cluster init` after starting a container. With authentication, the join
		// token in the response needs a permission.
		return n.clusterID(), nil
	case has || n.dir.clusterID() != "":
		return "", errors.New("this data directory belongs to a cluster already")
	}
	if err := n.checkCanBootstrap(ctx); err != nil {
		return "", err
	}
	if n.cluster.Keys() == nil && !n.cfg.InitWithoutCertificates {
		a, err := trust.NewAuthority(n.clusterID())
		if err != nil {
			return "", err
		}
		k, err := n.bootstrapKeys(a)
		if err != nil {
			return "", err
		}
		n.cluster.SetKeys(k)
	}
	if err := n.raft.Bootstrap([]raftmeta.Server{{ID: n.dir.Directory, Addr: n.advertised()}}); err != nil {
		return "", err
	}
	n.cluster.SetClusterID(n.clusterID()) // others may join from now on
	if user != "" {
		if err := n.addUser(context.WithoutCancel(ctx), user, password); err != nil { // the only way to authenticate
			return "", fmt.Errorf("cluster %s was created, but user %s was not: %w", n.clusterID(), user, err)
		}
	}
	_ = n.await(ctx, n.served) // on failure, Unready reports why
	return n.clusterID(), nil
}

func (n *node) addUser(ctx context.Context, user, password string) error {
	cmd, err := broker.NewUser(user, password)
	if err != nil {
		return err
	}
	res, err := n.raft.Propose(ctx, cmd) // waits until this node is registered
	if err == nil && res.Code != statepb.Code_OK {
		err = errors.New(res.Text)
	}
	return err
}
