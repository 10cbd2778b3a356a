package kafkameta

import (
	"github.com/barnabas-mq/barnabas/internal/kafkarelease"
	"github.com/barnabas-mq/barnabas/internal/zkmeta"
)

// A migration uses the parsed znodes (zkmeta) and Kafka's releases (kafkarelease) under these names.
// They are defined and documented in those packages, because mirrors and nodes need them too.

type (
	Broker    = zkmeta.Broker
	Cluster   = zkmeta.Cluster
	Counts    = zkmeta.Counts
	Finding   = zkmeta.Finding
	Offset    = zkmeta.Offset
	Partition = zkmeta.Partition
	Topic     = zkmeta.Topic

	Default = kafkarelease.Default
	Release = kafkarelease.Release
)

const (
	OffsetsTopic      = zkmeta.OffsetsTopic
	TransactionsTopic = zkmeta.TransactionsTopic
	SessionTimeoutKey = kafkarelease.SessionTimeoutKey
)

var (
	Chroots  = zkmeta.Chroots
	Internal = zkmeta.Internal
	Parse    = zkmeta.Parse
	SourceOf = zkmeta.SourceOf

	KeptDefaults  = kafkarelease.KeptDefaults
	ParseRelease  = kafkarelease.ParseRelease
	ReleaseOfAPIs = kafkarelease.ReleaseOfAPIs
	WeakSettings  = kafkarelease.WeakSettings
)
