package node

import (
	"errors"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka"
	"github.com/barnabas-mq/barnabas/server/node/archiving"
)

// assembleArchive builds object storage. The replicas and the Kafka server depend on it, so it
// reaches them through functions.
func (n *node) assembleArchive() (err error) {
	n.archive, err = archiving.New(archiving.Deps{
		Config: n.cfg, Machine: n.machine, Date: n.date, Log: n.log, Cluster: n.cluster, Raft: n.raft, IsController: n.peers.IsController,
		Source: func() tier.Source { return n.parts }, PlaceReplicas: n.placeReplicas,
	})
	return err
}

func (n *node) placeReplicas(topic string, partitions, replicationFactor int32) ([]*statepb.Assignment, error) {
	kafka := n.ports.Kafka()
	if kafka == nil {
		return nil, backupapi.ErrUnavailable
	}
	return kafka.PlaceReplicas(topic, partitions, replicationFactor)
}

// checkTiering returns why no topic may enable tiered storage, or nil.
func (n *node) checkTiering() error {
	if err := n.archive.Usable(); err != nil {
		return err
	}
	if n.migration != nil && n.migration.CanRollBack() {
		return errors.New("a rollback to Kafka could not return tiered records: run `barnabas migrate finish` on every host first")
	}
	return nil
}

// checkZnodeSetting validates a topic setting that arrives through the ZooKeeper port.
func (n *node) checkZnodeSetting(name, value string) error {
	if name == setting.RemoteStorageEnable.Name && strings.EqualFold(strings.TrimSpace(value), "true") {
		return n.checkTiering()
	}
	return kafka.CheckTopicSetting(name, value)
}
