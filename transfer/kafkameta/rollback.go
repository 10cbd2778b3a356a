package kafkameta

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file plans a rollback: it converts barnabas's final metadata into the znodes, log formats and internal topics
// that Kafka will find. The plan changes nothing. Write applies it to a running ZooKeeper, and Tree to its files.

// RollbackInput describes the Kafka cluster to return to.
type RollbackInput struct {
	Source     *Cluster // as it was adopted, or as it is now
	Release    Release  // of the Kafka that the cluster returns to
	Properties map[string]string
	Now        time.Time // the same on all hosts
	// Files has the ReviewedProperties of single brokers. The others are assumed to have Properties.
	Files map[id.BrokerID]map[string]string `json:",omitempty"`
	// Present lists the brokers that take part, each of which completes its replicas from the leaders.
	// It is nil in a rollback that version 0.2.0 began, where all keep the logs that they have.
	Present []id.BrokerID `json:",omitempty"`
	// ReplacesFiles means that ZooKeeper gets the plan as a Tree in its files, and that the brokers compare
	// their logs, as in a managed rollback. A manual one writes it to the running ensemble (Rollback.Write).
	ReplacesFiles bool `json:",omitempty"`
	// RaisesReplicas gives the internal topics at least minInternalReplicas. It is false only in a stored decision
	// of an earlier release.
	RaisesReplicas bool `json:",omitempty"`
	// InChroot has the operator's word on the side of new top-level znodes, by name.
	InChroot map[string]bool `json:",omitempty"`
	// AcceptedLosses has the topics and znodes that may return incomplete (rollback_losses.go).
	AcceptedLosses []string `json:",omitempty"`
	// Overrides are the operator's changes to the settings that Kafka gets.
	Overrides Overrides `json:",omitempty"`
	// Leaders has the authoritative logs by partition name, once they are known. Only warnings depend on it.
	Leaders map[string]kafkalog.Position `json:"-"`
}

// Rollback is barnabas's final state in Kafka's form. It contains credentials.
type Rollback struct {
	Findings []Finding // what the release cannot hold
	Restart  []string  // the clients that need a restart
	Expiring []string  // the ZooKeeper sessions that a Tree leaves out

	ClusterID, Chroot string
	FirstZxid         int64         // znodes with lower zxids have not changed since the adoption
	Topics            []Topic       // by name, including the internal ones
	Excluded          []string      // topics that were not adopted
	WithLogs          []id.BrokerID // RollbackInput.Present
	Formats           map[string]kafkalog.Format
	Batches           map[string]map[int32][]kafkalog.GeneratedBatch // of the internal topics
	Znodes            map[string]zkclient.Node                       // the persistent ones, by absolute path
	// Holders has the possible sources of each partition's records, by partition name. It omits the internal topics.
	Holders map[string]Holders
	// Placements has the partitions that return on other replicas than they have in barnabas.
	Placements []Placement
	// Shrunk has the partitions of internal topics that lack a replica because of absent brokers, with all their replicas.
	Shrunk []Assignment
	// Secret lets a repeated Write open the znodes that an interrupted one has protected. The caller sets it.
	Secret string

	keepsTTLs bool              // the ensemble is known to support them
	prefixes  map[string]string // the chroot or "", by the name of each top-level znode in barnabas
}

// planner has the state of one call of PlanRollback, whose result it fills in.
type planner struct {
	*Rollback
	RollbackInput
	findings
	view            *state.View
	protocol        Release                      // inter.broker.protocol.version, which selects the schemas
	controllerEpoch int32                        // above barnabas's, and not below Kafka's last
	topicIDs        bool                         // Kafka uses topic IDs
	nodeSettings    map[string]string            // Properties, with the defaults that the adoption has kept
	verdicts        map[string]verdict           // on the dynamic settings, by settingPath
	cleanOnly       map[string]bool              // topics that get unclean.leader.election.enable=false
	losses          map[loss][]string            // the topics or znodes that would suffer each
	configs         map[entity]map[string]string // what Kafka gets for the entities other than topics
	droppedACLs     map[string]bool              // the ACL znodes that lose entries
	unheld          []id.TopicPartition          // partitions without Holders.Candidates
}

// PlanRollback converts the newest state of a cluster. A plan whose Findings include blockers
// cannot be written.
func PlanRollback(view *state.View, in RollbackInput) (*Rollback, error) {
	if in.Source.ID() != view.ClusterID() {
		return nil, wrongEnsemble(in.Source.ID(), view.ClusterID())
	}
	_, epoch := view.Controller()
	p := &planner{
		RollbackInput:   in,
		findings:        findings{},
		losses:          map[loss][]string{},
		nodeSettings:    withKeptDefaults(in.Release, in.Properties),
		verdicts:        map[string]verdict{},
		cleanOnly:       map[string]bool{},
		configs:         map[entity]map[string]string{},
		droppedACLs:     map[string]bool{},
		view:            view,
		protocol:        in.Release,
		controllerEpoch: max(epoch+1, in.Source.ControllerEpoch),
		Rollback: &Rollback{
			ClusterID: view.ClusterID(),
			Chroot:    in.Source.Chroot,
			FirstZxid: int64(view.FirstZXID()),
			Formats:   map[string]kafkalog.Format{},
			Batches:   map[string]map[int32][]kafkalog.GeneratedBatch{},
			Znodes:    map[string]zkclient.Node{},
			Holders:   map[string]Holders{},
			prefixes:  map[string]string{},
		},
	}
	if given := configuredRelease(in.Properties[protocolKey]); given != "" && given.Before(in.Release) {
		p.protocol = given
	}
	// Existing topics show whether Kafka uses topic IDs. Without any, only its protocol version does.
	wouldAssignIDs := len(in.Source.Topics) == 0 && !p.protocol.Before("2.8")
	p.topicIDs = in.Source.HasTopicIDs || wouldAssignIDs
	p.planTopics()
	p.planExcluded()
	p.planCoordinators()
	p.planConfigs()
	for _, t := range p.Topics {
		if err := p.putTopic(t); err != nil {
			return nil, err
		}
	}
	if err := p.removeThrottles(); err != nil {
		return nil, err
	}
	p.copyZnodes()
	p.requireSameAccess()
	p.putCounters()
	p.listRestarts()
	p.reportLosses()
	p.Findings = p.list()
	return p.Rollback, nil
}

func wrongEnsemble(found, want string) error {
	return fmt.Errorf("this ZooKeeper has the cluster %s, but barnabas adopted %s: start the original ensemble with its data, and check zookeeper.connect",
		found, want)
}

// Partition returns a partition as Kafka will have it. An unknown one has no replicas and no leader.
func (r *Rollback) Partition(topic string, partition int32) Partition {
	if t, _ := findTopic(r.Topics, topic); partition >= 0 && int(partition) < len(t.Partitions) {
		return t.Partitions[partition]
	}
	return Partition{Leader: id.NoBroker}
}

// Format is the format of a topic's logs in Kafka.
func (r *Rollback) Format(topic string) (kafkalog.Format, error) {
	f, ok := r.Formats[topic]
	if !ok {
		return f, fmt.Errorf("topic %s is not in the metadata", topic)
	}
	return f, nil
}

// Logs returns a broker's replicas of the internal topics.
func (r *Rollback) Logs(broker id.BrokerID) (logs []kafkalog.GeneratedLog) {
	for _, t := range r.Topics {
		for n, p := range t.Partitions {
			if Internal(t.Name) && slices.Contains(p.Replicas, broker) {
				logs = append(logs, kafkalog.GeneratedLog{
					Topic:     t.Name,
					Partition: int32(n),
					TopicID:   t.ID,
					Format:    r.Formats[t.Name],
					Batches:   r.Batches[t.Name][int32(n)],
				})
			}
		}
	}
	return logs
}

func (p *planner) cannotHold(what string, subjects ...string) {
	p.warn(fmt.Sprintf("Kafka %s cannot hold these %s, so they are left out", p.Release, what), "", subjects...)
}

// brokers are those that return to Kafka with their logs.
func (p *planner) brokers() (ids []id.BrokerID) {
	for _, b := range state.WithBrokerRole(p.view.RegisteredBrokers()) {
		if b.Directory != "" && !p.absent(b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// absent reports whether a broker is known not to take part in the rollback.
func (p *planner) absent(b id.BrokerID) bool {
	return p.Present != nil && !slices.Contains(p.Present, b)
}

func (p *planner) planTopics() {
	p.view.Topics(func(t *state.Topic) bool {
		if t.Name == TransactionsTopic {
			p.cannotHold("topics", t.Name)
		}
		if Internal(t.Name) {
			return true
		}
		p.requireLocalRecords(t)
		topic := Topic{Name: t.Name, ID: t.ID}
		p.view.Partitions(t.Name, func(n int32, row *state.Partition) bool {
			topic.Partitions = append(topic.Partitions, p.planPartition(t, n, row))
			return true
		})
		p.Topics = append(p.Topics, topic)
		return true
	})
}

const cleanOnlyRemedy = "you can remove the setting once all replicas are in sync"

// planExcluded keeps the topics that were not adopted. Write protects them from absent brokers.
func (p *planner) planExcluded() {
	p.Excluded = slices.DeleteFunc(slices.Clone(p.Source.Excluded), func(name string) bool {
		_, created := p.view.Topic(name)
		return created
	})
	p.WithLogs = p.Present
	someAbsent := slices.ContainsFunc(state.WithBrokerRole(p.view.RegisteredBrokers()), func(b *state.Broker) bool {
		return p.absent(b.ID)
	})
	if someAbsent {
		p.warn("brokers that are not rolled back leave the ISRs of these excluded topics, which then get unclean.leader.election.enable=false",
			cleanOnlyRemedy+". A partition that was in sync only on those brokers stays offline; to recover it, stop all its brokers "+
				"except the one whose log you want to keep, and set the value to true", p.Excluded...)
	}
}

// putTopic plans a topic's znodes and its log format.
func (p *planner) putTopic(t Topic) error {
	doc := topicDoc{Version: 1, Partitions: map[int32][]id.BrokerID{}}
	if p.topicIDs {
		doc.Version = 3
		doc.TopicID = encodeID(t.ID)
		doc.Adding = map[int32][]id.BrokerID{}
		doc.Removing = map[int32][]id.BrokerID{}
	}
	for n, row := range t.Partitions {
		doc.Partitions[int32(n)] = row.Replicas
		replicasAreEqual := p.Present != nil
		if preferred := row.Replicas[0]; replicasAreEqual && slices.Contains(row.ISR, preferred) {
			row.Leader = preferred // this spares Kafka an election
		}
		p.putJSON(fmt.Sprintf("%s/%s/partitions/%d/state", topicsPath, t.Name, n), stateDoc{
			ControllerEpoch: p.controllerEpoch,
			Leader:          row.Leader,
			Version:         1,
			LeaderEpoch:     row.LeaderEpoch,
			ISR:             row.ISR,
		})
	}
	p.putJSON(topicsPath+"/"+t.Name, doc)
	values := p.topicConfig(t.Name)
	p.endTiering(t.Name, values)
	if p.cleanOnly[t.Name] {
		values[setting.UncleanLeaderElectionEnable.Name] = "false"
	}
	f, err := p.logFormat(t.Name)
	if err != nil {
		return fmt.Errorf("topic %s: %w", t.Name, err)
	}
	p.Formats[t.Name] = f
	p.planSizeLimit(t.Name, f, values)
	p.reconcileLocalLimits(t.Name, values)
	p.warnOfMinISR(t, values)
	p.putJSON(configPath("topics", t.Name), configDoc{1, values})
	return nil
}

// putCounters makes Kafka, and a later adoption, continue above barnabas's counters.
func (p *planner) putCounters() {
	next := max(p.view.NextProducerID(), p.Source.NextProducerID)
	p.putJSON(epochPath, p.controllerEpoch)
	if !p.Release.Before("0.11") {
		p.putJSON(producerIDsPath, producerIDsDoc{Version: 1, Start: max(next-1000, 0), End: next - 1})
	}
	doc := rollbackDoc{Zxid: int64(p.view.ZXID()), NextProducerID: next, TopicIDs: map[string]string{}}
	space := maxZnodeBytes
	for _, t := range p.Topics {
		space -= len(t.Name) + 30 // with its ID and the punctuation of JSON
		kafkaLosesID := !p.topicIDs && !Internal(t.Name)
		if kafkaLosesID && space > 0 {
			doc.TopicIDs[t.Name] = encodeID(t.ID)
		}
	}
	p.putJSON(rollbackPath, doc)
}

// RestartZooKeeperClients is in Rollback.Restart if no ZooKeeper session survives.
const RestartZooKeeperClients = "every ZooKeeper client, because ZooKeeper refuses clients that have seen barnabas's zxids"

// listRestarts names the clients that cannot continue on Kafka without a restart.
func (p *planner) listRestarts() {
	var zooKeeper, coordinated, transactional []string
	p.view.Groups(func(g *state.Group) bool {
		if p.view.HasConsumers(g.Name) {
			zooKeeper = append(zooKeeper, g.Name)
		}
		p.view.SeparateMembers(g.Name, func(string, *state.Znode) bool {
			zooKeeper = append(zooKeeper, g.Name)
			return false
		})
		if len(g.Members) > 0 && (g.Coordinated() || p.Release.Before("0.9")) {
			coordinated = append(coordinated, g.Name)
		}
		return true
	})
	p.view.Transactions(func(t *state.Transaction) bool {
		if t.Phase != state.NoTransaction && t.Former.ID >= 0 && t.Marker == t.Producer { // each transaction has its own epoch
			transactional = append(transactional, t.ID)
		}
		return true
	})
	if p.ReplacesFiles {
		zooKeeper = nil
		p.warnOfExpiringSessions()
	} else {
		p.Restart = []string{RestartZooKeeperClients}
	}
	add := func(who string, names []string) {
		if len(names) > 0 {
			p.Restart = append(p.Restart, who+": "+listSorted(names))
		}
	}
	if !p.Release.Before("2.1") {
		add("the consumers of these topics, which must be stopped before Kafka starts: "+
			"it has no leader epochs in old message formats, so they would reset their positions",
			slices.DeleteFunc(sortedKeys(p.Formats), func(topic string) bool { return Internal(topic) || p.Formats[topic].Magic == 2 }))
	}
	add("the ZooKeeper-based consumers of these groups", zooKeeper)
	add(fmt.Sprintf("the members of these groups, with a group protocol that Kafka %s supports", p.Release), coordinated)
	add("the producers with these transactional ids, if they use transaction protocol 2 (KIP-890)", transactional)
	for _, library := range LibraryRestarts(p.Release) {
		p.Restart = append(p.Restart, library.Kind)
	}
}
