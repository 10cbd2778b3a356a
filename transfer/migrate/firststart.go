package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file is the node's part of the adoption. At their first start, the brokers exchange what Adopt has stored,
// and the coordinator builds the first metadata from it. Each broker then installs its logs and seeds its Raft log.
// The phase becomes started only after that, so a crash repeats these steps with the stored decision.
//
// The cluster has formed once that decision exists. A start guard is a directory that keeps Kafka from starting. The
// record is the stored state of this host's migration, and is Provisional while a switch can still return to Kafka.

// adoptionOffer is one broker's part of the source cluster's state.
type adoptionOffer struct {
	Cluster     *kafkameta.Cluster
	Coordinator *kafkameta.CoordinatorState `json:"Share"`
	Logs        []kafkalog.Summary
	Properties  map[string]string
	File        map[string]string // Origin.FileValues; nil up to release 0.9.0
	Node        state.Broker      // set at the first start
}

// adoption is the initial state of the new cluster.
type adoption struct {
	Snapshot []byte
	Members  []raftmeta.Member // of the first Raft configuration
	Leaders  []leaderLog
	Findings Findings
	Zxid     int64 // of the copy of ZooKeeper that was adopted; 0 before release 0.6.0
}

// leaderLog describes the log of a partition's last leader, to which the other replicas are truncated.
type leaderLog struct {
	Partition id.TopicPartition
	Log       kafkalog.Summary
}

// Node completes the adoption at a broker's first start, and keeps Kafka from starting beside it.
//
// The server calls OpenNode, then FirstStart before it starts Raft, and AwaitSwitch (switch.go) before it serves.
type Node struct {
	site     *Site
	held     locks
	exchange *exchange[adoptionOffer, adoption]

	keepsSessions bool // a copy of the record's, which the first start writes beside its readers
}

// OpenNode returns nil unless dataDirs were adopted. It holds Kafka's lock until Close. The
// caller has locked dataDirs.
func OpenNode(dataDirs []string, port *peer.Cluster) (*Node, error) {
	var dirs []string
	for i, dir := range dataDirs {
		if home := filepath.Dir(dir); homeName.MatchString(filepath.Base(home)) {
			dirs = append(dirs, filepath.Dir(home))
		} else if i == 0 {
			return nil, nil
		}
	}
	s, err := openSite(dirs)
	if err != nil || s.record.Phase == "" {
		return nil, err
	}
	s.ZooKeeperOnly = s.record.ZooKeeperDirs != nil
	n := &Node{site: s, keepsSessions: s.record.KeepsSessions}
	if err := n.excludeKafka(); err != nil {
		n.Close()
		return nil, err
	}
	n.exchange = &exchange[adoptionOffer, adoption]{
		name:       "migrate.adopt",
		port:       port,
		self:       s.record.Node,
		peers:      s.record.Peers,
		file:       s.file(adoptionFile),
		decide:     n.decide,
		persistent: true,
		remedy: "run `barnabas migrate adopt --config FILE` and `barnabas server --config FILE` there. " +
			"If a broker is permanently lost, " +
			"stop the others and run `barnabas migrate adopt --without ID --config FILE` on each",
	}
	n.exchange.register()
	if s.ZooKeeperOnly && !s.registered() { // until the cluster has formed, the brokers may need its znodes
		serveFinalCopy(port, func() ([]byte, error) { return readBytes(s.file(finalCopyFile)) })
	}
	return n, nil
}

// excludeKafka refuses to run beside Kafka, or on data that Kafka has superseded. It sets the start guards once the
// cluster has formed.
func (n *Node) excludeKafka() error {
	s := n.site
	err := s.mayStart()
	switch {
	case err != nil:
		return err
	case s.ZooKeeperOnly:
		return nil // there is no Kafka on this host
	case s.record.Provisional:
		return nil // the frozen Kafka holds its lock; AwaitSwitch calls excludeKafka again after the commit
	}
	// One lock stops Kafka, and the node must be able to start after another disk has failed.
	err = n.held.takeKafka(s.disks[0].source)
	if err != nil && !s.isFailingStart(err) {
		return err
	}
	err = s.requireCurrentData()
	if err == nil && s.formed() {
		// A full disk must not stop the node. WatchOldFiles reports a missing start guard, and Discard repeats the repair.
		_ = errors.Join(s.undoFailedStarts(), s.setStartGuards())
	}
	return err
}

// requireCurrentData fails if Kafka has data that the node lacks. Until the cluster has formed, any doubt
// stops the node, because the adoption can be repeated. Afterwards only records that Kafka has written do.
func (s *Site) requireCurrentData() error {
	if s.record.Phase == finished {
		return nil
	}
	// By the stamp, ran means that Kafka has run since the adoption, and written names the logs that it has
	// changed.
	switch ran, written, err := s.kafkaActivity(); {
	case err != nil && !s.formed():
		return err
	case ran && !s.formed():
		return errors.New("Kafka has run since `barnabas migrate adopt`, so the adopted data is outdated: " +
			"run that command again on every host")
	case len(written) > 0:
		return fmt.Errorf("Kafka has run since the adoption and written to %s, so its logs and barnabas's have diverged: "+
			"keep barnabas's with `barnabas migrate finish`, "+
			"or Kafka's with `barnabas migrate rollback --discard`, on every host",
			display.Abbreviate(written))
	}
	return nil
}

// Close releases Kafka's lock. The start guard stays.
func (n *Node) Close() { n.held.release() }

// FirstStart waits for all brokers, then installs the metadata and the logs. It must precede Raft,
// and does nothing at later starts.
func (n *Node) FirstStart(ctx context.Context, self state.Broker, waiting func(reason string), log *slog.Logger) error {
	s := n.site
	if s.record.Phase != adopted {
		return nil
	}
	if s.ZooKeeperOnly {
		return s.enter(started)
	}
	if self.ID != s.record.Node {
		return fmt.Errorf("broker %d was adopted here, but the configuration has ID %d: restore broker.id",
			s.record.Node, self.ID)
	}
	n.exchange.waiting = waiting
	a, err := n.agree(ctx, self)
	if errors.Is(err, errNotIncluded) {
		return fmt.Errorf("%w: to add it, move the contents of log.dirs aside and keep them, "+
			"then start it with --replace and the flags that `barnabas cluster token` prints",
			err)
	} else if err != nil {
		return err
	}
	if !s.record.Provisional { // a switch can still return to Kafka
		err = s.setStartGuards()
	}
	if err != nil {
		return fmt.Errorf("cannot keep Kafka from starting: %w", err)
	}
	for _, f := range a.Findings {
		log.Warn("migration warning", "reason", describeFinding(f))
	}
	if err := n.installLogs(ctx, a, log); err != nil {
		return err
	}
	dir := s.disks[0].data(raftDir)
	if err := removeAll([]string{dir}); err != nil { // left by a crash before the phase was stored
		return err
	}
	if err := raftmeta.Seed(dir, bytes.NewReader(a.Snapshot), a.Members, log); err != nil {
		return err
	}
	log.Info("adopted the Kafka cluster",
		"cluster", s.record.ClusterID, "source", s.record.Release, "brokers", len(a.Members), "partitions", len(a.Leaders))
	return s.enter(started)
}

// agree returns the stored decision if an earlier start has obtained it, and otherwise takes part in the exchange.
func (n *Node) agree(ctx context.Context, self state.Broker) (*adoption, error) {
	if n.site.formed() {
		return n.exchange.stored()
	}
	var offer adoptionOffer
	if err := readPacked(n.site.file(offerFile), &offer); err != nil {
		return nil, fmt.Errorf("%w: run `barnabas migrate adopt` again", err)
	}
	offer.Node = self
	token, err := digest(self.Directory, offer.Cluster.Fingerprint(), offer.Logs)
	if err != nil {
		return nil, err
	}
	return n.exchange.agree(ctx, &offer, token)
}

// decide builds the first snapshot from the newest copy of ZooKeeper and every broker's logs.
func (n *Node) decide(_ context.Context, offerOf func(id.BrokerID) (*adoptionOffer, error)) (*adoption, error) {
	in := kafkameta.Input{Release: n.site.record.Release, Logs: map[id.BrokerID][]kafkalog.Summary{}, Now: time.Now()}
	a := &adoption{}
	brokers := n.exchange.participants()
	fingerprints := map[id.BrokerID]string{}
	for i, b := range brokers {
		offer, err := offerOf(b)
		if err != nil {
			return nil, err
		}
		// The copy of ZooKeeper with the highest zxid is adopted, with the settings of the broker with the lowest ID.
		if in.Cluster == nil || offer.Cluster.Zxid > in.Cluster.Zxid {
			in.Cluster = offer.Cluster
		}
		if i == 0 {
			in.Properties = offer.Properties
		}
		fingerprints[b] = offer.Cluster.Fingerprint()
		in.Logs[b] = offer.Logs
		in.Coordinators = append(in.Coordinators, offer.Coordinator)
		in.Nodes = append(in.Nodes, offer.Node)
		addr := joinAddress(offer.Node.Cluster.Host, int(offer.Node.Cluster.Port))
		// Two voters would tolerate no more failures than one, so a smaller cluster has only the first.
		amongThreeVoters := i < 3 && len(brokers) >= 3
		server := raftmeta.Server{ID: offer.Node.Directory, Addr: addr}
		a.Members = append(a.Members, raftmeta.Member{Server: server, Voter: i == 0 || amongThreeVoters})
	}
	a.Zxid = in.Cluster.Zxid
	// Each broker has selected its logs by its own copy, so all copies must agree on topics and leaders.
	newest := in.Cluster.Fingerprint()
	outdated := slices.DeleteFunc(brokers, func(b id.BrokerID) bool { return fingerprints[b] == newest })
	if len(outdated) > 0 {
		return nil, fmt.Errorf("topics or leaders changed in ZooKeeper after brokers %v were adopted, "+
			"or their --exclude-topic or --leave-znodes differs: "+
			"stop barnabas there, run `barnabas migrate adopt` again with ZooKeeper's final state, and start it", outdated)
	}
	result, err := kafkameta.Build(in)
	if err == nil {
		a.Findings = result.Findings
		err = a.Findings.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("the cluster cannot be adopted (Kafka can start once barnabas is stopped): %w", err)
	}
	for tp, summary := range result.Leaders {
		a.Leaders = append(a.Leaders, leaderLog{tp, summary})
	}
	var snapshot bytes.Buffer
	_, err = result.Snapshot.WriteTo(&snapshot)
	a.Snapshot = snapshot.Bytes()
	return a, err
}

// installLogs truncates the imported logs to their last leaders' and moves them into the data directories.
func (n *Node) installLogs(ctx context.Context, a *adoption, log *slog.Logger) error {
	leaders := map[id.TopicPartition]kafkalog.Summary{}
	for _, l := range a.Leaders {
		leaders[l.Partition] = l.Log
	}
	for i, dir := range n.site.dirs() {
		d := n.site.disks[i]
		if !exists(d.data(partitionsDir)) { // it exists after a crash that followed the move below
			if !exists(dir.Target) {
				return fmt.Errorf("the imported logs in %s are missing: "+
					"run `barnabas migrate rollback --discard` on every host and adopt again",
					dir.Target)
			}
			results, err := kafkalog.Align(ctx, []kafkalog.Dir{dir}, leaders)
			if err != nil {
				return err
			}
			for _, r := range results {
				if r.Kept < r.End {
					log.Warn("truncated a replica to match its last leader",
						"topic", r.Topic, "partition", r.Partition, "from", r.End, "to", r.Kept)
				}
			}
		}
		if err := moveAll([]string{dir.Target}, d.data()); err != nil {
			return err
		}
		// It has a file for each segment, so deleting it now would add to the downtime.
		if err := moveAll([]string{d.data(partitionsDir, kafkalog.ProgressDir)}, d.work()); err != nil {
			return err
		}
	}
	return nil
}
