package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// phase is a host's progress in the migration. It is empty before the first Prepare or Adopt.
//
//	Prepare       empty, adopted (if not formed) or rolled-back -> prepared
//	Adopt         as Prepare, and then -> adopted
//	first start   adopted -> started
//	Rollback      started -> exported -> vacated -> restored -> rolled-back (rollback.go has the shorter paths)
//	Finish        started -> finished. After a rollback it deletes the record instead.
//
// A host without a broker may also be prepared again once it has started, as long as its node has not registered.
type phase string

const (
	prepared phase = "prepared" // the import is incomplete
	adopted  phase = "adopted"  // the node may start
	started  phase = "started"  // the node owns the imported logs
	finished phase = "finished" // Kafka's files are being deleted, or have been

	exported   phase = "exported"    // Kafka's old logs are being moved out
	vacated    phase = "vacated"     // the exported logs are being moved in
	restored   phase = "restored"    // the node's data is being retired
	rolledBack phase = "rolled-back" // Kafka may start
)

const (
	recordVersion = 1
	// overridesVersion marks a record with HasOverridesFile. Release 0.6.0 must refuse it, because it
	// would start without those settings and might delete records.
	overridesVersion = 2
	// linkedVersion marks a record with LinksOldSegments. Release 0.6.0 cannot read such segments.
	linkedVersion = 3
	// leftVersion marks a record with LeftZnodes. Release 0.10.0 must refuse it, because its rollback would delete them.
	leftVersion = 4
)

// record is the persistent state of a host's migration: its phase and its plan.
type record struct {
	Version int   `json:"version"`
	Phase   phase `json:"phase"`
	Disks   int   `json:"disks"` // the number of log.dirs at the last import, or at a rollback's offer
	plan
	// Imported means that the last Prepare has read all logs.
	Imported  bool `json:"imported,omitempty"`
	Rollbacks int  `json:"rollbacks,omitempty"` // completed ones
	// Provisional means that the adoption is part of a switch, and that the node has never served.
	Provisional bool `json:"provisional,omitempty"`
	// Rollback lets a repeated rollback reach the other brokers without the node's data.
	Rollback *rollbackPort `json:"rollback,omitempty"`
	// KafkaLimits has Kafka's retention.bytes of each topic with a scaled one. Finish deletes the files that show it.
	KafkaLimits map[string]int64 `json:"kafkaLimits,omitempty"`
	// OwnLimits says for each of KafkaLimits whether it was the topic's own setting. Releases up to 0.10.0 did not set it.
	OwnLimits map[string]bool `json:"ownLimits,omitempty"`
}

// plan is what a host has learned about its cluster and derived from it.
type plan struct {
	Node      id.BrokerID       `json:"node"`
	ClusterID string            `json:"clusterId"`
	Chroot    string            `json:"chroot,omitempty"`
	Release   kafkameta.Release `json:"release"`
	// Evidence explains Release. Exact is false if it was inferred from znodes.
	Evidence string `json:"evidence"`
	Exact    bool   `json:"exact,omitempty"`

	Hosts   map[id.BrokerID]string `json:"hosts"`           // of the inter-broker listeners
	Nodes   map[id.BrokerID]string `json:"nodes,omitempty"` // Options.Nodes
	Peers   map[id.BrokerID]string `json:"peers"`           // cluster ports of all participating brokers
	Without []id.BrokerID          `json:"without,omitempty"`
	// Retired are those of Without that were down while others led all their partitions.
	Retired  []id.BrokerID `json:"retired,omitempty"`
	Hostname string        `json:"hostname,omitempty"` // that Kafka advertised by default

	ExcludedTopics []string `json:"excludedTopics,omitempty"`
	// CorruptSegments are imported without their invalid batches. Each is TOPIC-PARTITION/FILE.
	CorruptSegments []string `json:"corruptSegments,omitempty"`
	// LinksOldSegments is kafkalog.Dir.LinkOld.
	LinksOldSegments bool `json:"linksOldSegments,omitempty"`
	// AcceptsTLSLockout is Options.AcceptTLSLockout, of this or an earlier step.
	AcceptsTLSLockout bool `json:"acceptsTlsLockout,omitempty"`

	Secret    string            `json:"secret,omitempty"`
	Overrides map[string]string `json:"overrides,omitempty"` // the operator's --override, of this and earlier steps
	Derived   map[string]string `json:"derived"`             // settings that the node needs and the file may lack
	// Takeover comes from the server that the configuration file belongs to. Its overrides are in
	// overridesFile, which must exist if HasOverridesFile is set.
	Takeover         takeover.State `json:"takeover,omitzero"`
	HasOverridesFile bool           `json:"hasOverridesFile,omitempty"`
	ZooKeeperPort    zooKeeperPort  `json:"zooKeeperPort,omitzero"`
	// ZooKeeperDirs are the version-2 directories of a ZooKeeper host.
	ZooKeeperDirs []string `json:"zooKeeperDirs,omitempty"`
	// Server is the ZooKeeper server on this host, if there is one and its configuration was found.
	Server *zooKeeperServer `json:"zooKeeperServer,omitempty"`
	// SeparateServers are the cluster ports of the hosts in zookeeper.connect that have no broker.
	SeparateServers []string `json:"separateServers,omitempty"`
	// ExistsSkipsACL means that ZooKeeper checks no ACL for exists and watches. It is nil if that is unknown.
	ExistsSkipsACL *bool `json:"existsSkipsAcl,omitempty"`
	// LeftZnodes are the top-level znodes of the applications that stay in ZooKeeper (leave.go).
	LeftZnodes []string `json:"leftZnodes,omitempty"`
	// SharedEnsemble means that ZooKeeper keeps running, for other Kafka clusters or for LeftZnodes.
	SharedEnsemble bool `json:"sharedEnsemble,omitempty"`
	// KeepsSessions lets the node derive session passwords until Finish. Releases up to 0.8.0 did not set it.
	KeepsSessions bool `json:"keepsSessions,omitempty"`
}

// load reads the record. Without a file, that is the zero record.
func (s *Site) load() error {
	var r record
	switch err := readJSON(s.file(recordFile), &r); {
	case errors.Is(err, fs.ErrNotExist):
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: run barnabas as the user that ran Kafka, or change the owner of %s recursively",
			err, s.disks[0].source)
	case err != nil:
		return fmt.Errorf("cannot read the state of the migration: %w", err)
	case !slices.Contains([]int{recordVersion, overridesVersion, linkedVersion, leftVersion}, r.Version):
		return fmt.Errorf("%s has version %d: use the barnabas release that wrote it", s.file(recordFile), r.Version)
	}
	// An abort resumes Kafka without rewriting the record, so the adoption that it names is outdated.
	nodeMayStart := r.Phase == adopted || r.Phase == started
	if r.Provisional && nodeMayStart && s.controlFiles().Aborted() {
		r.Phase = prepared
	}
	s.record = r
	return nil
}

// enter stores the record with a new phase.
func (s *Site) enter(p phase) error {
	s.record.Phase = p
	s.record.Version = recordVersion
	if s.record.HasOverridesFile {
		s.record.Version = overridesVersion
	}
	if s.record.LinksOldSegments {
		s.record.Version = linkedVersion
	}
	if len(s.record.LeftZnodes) > 0 {
		s.record.Version = leftVersion
	}
	return writeJSON(s.file(recordFile), s.record)
}

// formed reports whether the brokers have agreed on the initial metadata, so that barnabas may have accepted writes.
func (s *Site) formed() bool {
	switch s.record.Phase {
	case started, finished:
		return true
	case adopted:
		return exists(s.file(adoptionFile)) // the brokers have agreed, so the others may serve already
	}
	return false
}

// registered reports whether the node has ever registered, which is when it stores the cluster ID.
func (s *Site) registered() bool {
	meta, _ := readProperties(s.disks[0].data(metaFile))
	return meta["cluster.id"] != ""
}

// rollingBack reports whether a rollback has passed the point after which the node must not run.
func (s *Site) rollingBack() bool {
	switch s.record.Phase {
	case exported, vacated, restored:
		return true
	case started:
		return exists(s.file(rollbackFile)) // the brokers have committed, and ZooKeeper is updated
	}
	return false
}
