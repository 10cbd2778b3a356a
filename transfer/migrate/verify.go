package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/original"
)

// Verify reads three states: Kafka's at the adoption (the source), barnabas's first (initial), and the one
// that barnabas serves now (the copy). A difference is a mismatch that fails the verification. A change is one
// that clients or the operator can have caused since the switch, and fails it only with Exact. The verify_*.go
// files compare one kind of data each.

// VerifyOptions are the operator's choices for Verify.
type VerifyOptions struct {
	compare.Options
	Brokers  []string          // default: this broker's listener for the client's security.protocol
	Settings map[string]string // client properties
	Exact    bool              // changes since the switch are differences too
}

// verification compares what Kafka left on this host with what barnabas serves.
type verification struct {
	*Host
	report  *compare.Report
	znodes  *zkclient.Tree
	kafka   *original.Metadata
	files   original.Dirs
	served  *compare.Cluster
	ranWith map[string]string // Kafka's settings at the adoption
	topics  []string          // present in both clusters

	// The state and the log ends with which barnabas started. Expected values come from Kafka;
	// these distinguish a later change from a wrong import.
	initial     *state.View
	initialZxid int64
	initialEnds map[id.TopicPartition]int64
}

// Verify compares the running cluster with Kafka's files and znodes. It covers all topics, settings
// and ACLs, and the partitions and groups that this broker last led. It writes nothing.
func (h *Host) Verify(ctx context.Context, o VerifyOptions) (*compare.Report, error) {
	if err := h.mayVerify(); err != nil {
		return nil, err
	}
	v := &verification{Host: h, report: &compare.Report{}}
	if h.ZooKeeperOnly {
		v.report.Note("this host has no broker: the brokers' hosts verify everything")
		return v.report, nil
	}
	err := errors.Join(v.readKafka(ctx), v.readInitial(), v.readAdoptedProperties())
	if err != nil {
		return nil, err
	}
	if err := v.connect(ctx, o); err != nil {
		return nil, err
	}
	defer v.served.Close()
	v.compareTopics()
	v.compareTopicSettings(ctx)
	v.compareOtherSettings(ctx)
	v.compareACLs(ctx)
	v.compareZnodes()
	v.compareOffsets(ctx)
	v.compareLogs(ctx, o.Options)
	r := v.report
	if len(h.record.Peers) > 1 {
		r.Note("this covers the partitions and groups that broker %d last led: run the command on every broker's host",
			h.record.Node)
	}
	if o.Exact {
		r.Differences = append(r.Differences, r.Changes...)
		r.Changes = nil
	}
	return r, ctx.Err()
}

func (h *Host) mayVerify() error {
	switch err := h.requireDirs(); {
	case err != nil:
		return err
	case h.record.Phase == finished:
		return errors.New("`barnabas migrate finish` has deleted Kafka's files, so there is nothing to compare with")
	case h.record.Phase != started || h.rollingBack():
		return fmt.Errorf("barnabas does not serve this host's data: verify after %s and %s",
			h.invocation().command("migrate adopt"), h.invocation().command("server"))
	}
	return h.ConfigError
}

func (v *verification) readKafka(ctx context.Context) (err error) {
	tree := &zkclient.Tree{}
	if v.ZooKeeperFiles != nil {
		tree, err = v.newZnodeReader().readTree(ctx)
	} else {
		err = readPacked(v.file(znodesFile), tree)
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.New("the release that adopted this host kept no copy of the znodes: " +
				"pass a stopped ZooKeeper's directories with --zookeeper-files")
		}
	}
	if err != nil {
		return err
	}
	for _, name := range slices.Concat(v.record.ExcludedTopics, v.record.CorruptSegments) {
		v.report.Note("the adoption was told to exclude data of %s", name)
	}
	v.znodes = tree
	excluded := func(topic string) bool { return slices.Contains(v.record.ExcludedTopics, topic) }
	v.kafka, err = original.ParseZnodes(tree, strings.TrimSuffix(v.record.Chroot, "/"), excluded)
	if err == nil {
		v.files, err = v.openKafkaLogs()
	}
	return err
}

// openKafkaLogs opens Kafka's files with the log start offsets that the adoption has used.
func (s *Site) openKafkaLogs() (original.Dirs, error) {
	dirs, err := original.OpenDirs(s.logDirs())
	if err != nil {
		return nil, err
	}
	starts, err := s.controlFiles().LogStarts()
	for tp, start := range starts {
		dirs.RaiseStart(fmt.Sprint(tp.Topic, "-", tp.Partition), int64(start))
	}
	return dirs, err
}

func (v *verification) readInitial() error {
	var d decision[adoption]
	if err := readPacked(v.file(adoptionFile), &d); err != nil {
		return err
	}
	s, err := state.Restore(bytes.NewReader(d.Value.Snapshot), false)
	if err != nil {
		return err
	}
	v.initial = s.View()
	v.initialZxid = d.Value.Zxid
	v.initialEnds = map[id.TopicPartition]int64{}
	for _, l := range d.Value.Leaders {
		v.initialEnds[l.Partition] = int64(l.Log.End)
	}
	return nil
}

func (v *verification) connect(ctx context.Context, o VerifyOptions) (err error) {
	if o.Brokers == nil {
		protocol := "PLAINTEXT"
		if given := o.Settings["security.protocol"]; given != "" {
			protocol = strings.ToUpper(given)
		}
		_, interBroker := v.configuration().interBroker()
		for _, l := range append([]config.Listener{interBroker}, v.Config.Advertised...) {
			servesIt := func(bound config.Listener) bool { return bound.Name == l.Name && bound.Protocol == protocol }
			if slices.ContainsFunc(v.Config.Listeners, servesIt) {
				o.Brokers = []string{joinAddress(l.Host, l.Port)}
				break
			}
		}
		if o.Brokers == nil {
			return fmt.Errorf("this broker has no %s listener: pass a super user's client properties with --command-config",
				protocol)
		}
	}
	address := compare.Address{Brokers: o.Brokers, ClusterID: v.record.ClusterID, Settings: o.Settings}
	v.served, err = compare.Dial(ctx, "barnabas", address)
	if err != nil {
		return fmt.Errorf("cannot connect to barnabas (%w): start it, or correct --bootstrap-server and --command-config",
			err)
	}
	return nil
}

func (v *verification) compareTopics() {
	for _, name := range slices.Sorted(maps.Keys(v.kafka.Topics)) {
		if kafkameta.Internal(name) {
			continue
		}
		served := v.served.Partitions(name)
		v.report.Topic(name, len(v.kafka.Topics[name]), served)
		if served > 0 {
			v.topics = append(v.topics, name)
		}
	}
	for name, t := range v.served.Metadata().Topics {
		switch _, imported := v.initial.Topic(name); {
		case v.kafka.Topics[name] != nil:
		case imported:
			v.report.Topic(name, 0, len(t.Leaders))
		default:
			v.report.Change(compare.KindTopic, name, "was created")
		}
	}
}

// witness returns Kafka's log of a partition, or nil if other hosts verify it. whole means that
// this broker was the last leader, so that uncommitted records must match too.
func (v *verification) witness(tp id.TopicPartition) (l *original.Log, whole bool) {
	p := v.kafka.Topics[tp.Topic][tp.Partition]
	brokers, whole := p.Witnesses(func(b id.BrokerID) bool { return v.record.Peers[b] != "" })
	if !slices.Contains(brokers, v.record.Node) {
		return nil, false
	}
	l, err := v.files.Log(partitionName(tp), v.record.CorruptSegments)
	neverLed := p.Leader == id.NoBroker && p.ISR == nil
	if neverLed && errors.Is(err, fs.ErrNotExist) {
		return &original.Log{}, whole
	}
	if err != nil {
		v.report.Unreadable(partitionName(tp), err)
		return nil, false
	}
	l.Replicated = len(p.Replicas) > 1
	return l, whole
}

// settingNumber parses a setting, or returns -1.
func settingNumber(value string) int64 {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return -1
	}
	return n
}
