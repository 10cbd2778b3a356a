package jmxexporter

import "github.com/barnabas-mq/barnabas/internal/cluster/activity"

// mbean is a row of the table from Kafka's MBeans to a node's measurements.
type mbean struct {
	name    string // without the properties that the source appends
	source  source
	native  string // the closest metric of the admin port, if there is one
	meaning string
}

const brokerState = "kafka.server:type=KafkaServer,name=BrokerState"

// mbeans returns the table, from which docs/reference/mbeans.md is generated. Names and the order
// of properties are those of Kafka 1.1.1. An MBean that a node cannot measure has no row.
func mbeans() []mbean {
	const (
		topics     = "kafka.server:type=BrokerTopicMetrics,name="
		replicas   = "kafka.server:type=ReplicaManager,name="
		controller = "kafka.controller:type=KafkaController,name="
		elections  = "kafka.controller:type=ControllerStats,name="
		partition  = "kafka.cluster:type=Partition,name="
		log        = "kafka.log:type=Log,name="
		requests   = "kafka.network:type=RequestMetrics,name="
		queues     = "kafka.network:type=RequestChannel,name="
		groups     = "kafka.coordinator.group:type=GroupMetadataManager,name="
	)
	return []mbean{
		{brokerState, gauge(stateCode), "",
			"1 while the node starts, 3 while it serves clients, and otherwise 0. A starting node has no other MBean."},
		{"kafka.server:type=KafkaServer,name=ClusterId", gauge(func(r *reading) any { return r.ClusterID }), "",
			"The cluster ID, as text."},

		{topics + "MessagesInPerSec", topicMeter(activity.MessagesIn), "barnabas_topic_written_records_total",
			"Records that producers wrote."},
		{topics + "BytesInPerSec", topicMeter(activity.BytesIn), "barnabas_topic_written_bytes_total",
			"Bytes that producers wrote, in the stored format."},
		{topics + "BytesOutPerSec", topicMeter(activity.BytesOut), "barnabas_topic_read_bytes_total",
			"Bytes that consumers fetched."},
		{topics + "BytesRejectedPerSec", topicMeter(activity.BytesRejected), "barnabas_topic_rejected_bytes_total",
			"Bytes of batches that were too large or invalid."},
		{topics + "TotalProduceRequestsPerSec", topicMeter(activity.Produces), "",
			"Writes to a partition."},
		{topics + "FailedProduceRequestsPerSec", topicMeter(activity.FailedProduces), "",
			"Valid writes that the leader refused, for example because too few replicas were in sync."},
		{topics + "TotalFetchRequestsPerSec", topicMeter(activity.Fetches), "",
			"Reads of a partition for consumers and followers. The rate is lower than Kafka's, because idle partitions are not read."},
		{topics + "FailedFetchRequestsPerSec", topicMeter(activity.FailedFetches), "",
			"Reads for consumers that ended with a storage error."},
		{topics + "ProduceMessageConversionsPerSec", topicMeter(activity.ProduceConversions), "",
			"Records that arrived in a format older than that of Kafka 0.11."},
		{topics + "FetchMessageConversionsPerSec", topicMeter(activity.FetchConversions), "",
			"Offsets whose records were converted for consumers older than Kafka 0.11."},
		{topics + "ReplicationBytesInPerSec", nodeMeter(activity.ReplicationBytesIn), "",
			"Bytes of records received from leaders."},
		{topics + "ReplicationBytesOutPerSec", nodeMeter(activity.ReplicationBytesOut), "",
			"Bytes of records sent to followers."},

		{replicas + "PartitionCount", sumOfReplicas(func(replica) int64 { return 1 }), "barnabas_replicas",
			"Replicas on this node."},
		{replicas + "LeaderCount", sumOfReplicas(func(p replica) int64 { return oneIf(p.Leading) }), "barnabas_leaders",
			"Partitions that this node leads."},
		{replicas + "UnderReplicatedPartitions", sumOfReplicas(underReplicated), "barnabas_partitions_under_replicated",
			"Partitions that this node leads and that have a replica outside the ISR."},
		{replicas + "UnderMinIsrPartitionCount", sumOfReplicas(underMinISR), "barnabas_partitions_under_min_isr",
			"Partitions that this node leads and whose ISR is below its minimum."},
		{replicas + "OfflineReplicaCount", sumOfReplicas(func(p replica) int64 { return oneIf(p.Failed) }), "",
			"Replicas on this node whose log has failed."},
		{replicas + "IsrShrinksPerSec", nodeMeter(activity.ISRShrinks), "barnabas_isr_shrinks_total",
			"Replicas that left the ISR of a partition that this node leads, also by a controlled shutdown."},
		{replicas + "IsrExpandsPerSec", nodeMeter(activity.ISRExpands), "barnabas_isr_expands_total",
			"Replicas that joined the ISR of a partition that this node leads."},
		{"kafka.server:type=ReplicaFetcherManager,name=MaxLag,clientId=Replica", gauge(maxLag), "barnabas_follower_max_lag_records",
			"Largest lag of a follower on this node."},
		{"kafka.server:type=FetcherLagMetrics,name=ConsumerLag", source{"gauge", "clientId, topic, partition", followerLags}, "",
			"Offsets by which a follower trailed the high watermark at its last fetch. The client ID is `ReplicaFetcherThread-0-` and the leader's ID."},

		{controller + "ActiveControllerCount", gauge(func(r *reading) any { return oneIf(r.Controller) }), "barnabas_active_controller",
			"1 on the controller."},
		{controller + "OfflinePartitionsCount", gauge(func(r *reading) any { return r.Offline }), "barnabas_partitions_offline",
			"Partitions without a leader that serves them."},
		{controller + "PreferredReplicaImbalanceCount", gauge(func(r *reading) any { return r.NotPreferred }), "barnabas_partitions_not_preferred_leader",
			"Partitions led by a replica other than the preferred one."},
		{controller + "GlobalTopicCount", gauge(func(r *reading) any { return r.Topics }), "",
			"Topics in the cluster."},
		{controller + "GlobalPartitionCount", gauge(func(r *reading) any { return r.Partitions }), "kafka_topic_partitions",
			"Partitions in the cluster."},
		{elections + "LeaderElectionRateAndTimeMs", nodeMeter(activity.Elections), "barnabas_leader_elections_total",
			"Changes of a partition's leader. Kafka counts one event for all partitions of a broker. There are no durations."},
		{elections + "UncleanLeaderElectionsPerSec", nodeMeter(activity.UncleanElections), "barnabas_unclean_leader_elections_total",
			"Unclean leader elections."},

		{partition + "UnderReplicated", perReplica(underReplicated), "kafka_topic_partition_under_replicated_partition",
			"1 if a replica is outside the ISR."},
		{partition + "UnderMinIsr", perReplica(underMinISR), "",
			"1 if the ISR is below its minimum."},
		{partition + "InSyncReplicasCount", perReplica(func(p replica) int64 { return p.InSync }), "kafka_topic_partition_in_sync_replica",
			"Size of the ISR."},
		{partition + "ReplicasCount", perReplica(func(p replica) int64 { return p.Replicas }), "kafka_topic_partition_replicas",
			"Assigned replicas."},
		{partition + "LastStableOffsetLag", perReplica(func(p replica) int64 { return p.Unstable }), "",
			"Offsets from the last stable offset to the high watermark."},

		{log + "Size", perReplica(func(p replica) int64 { return p.Bytes }), "barnabas_topic_stored_bytes",
			"Bytes in the local segments."},
		{log + "NumLogSegments", perReplica(func(p replica) int64 { return p.Segments }), "",
			"Local segments."},
		{log + "LogStartOffset", perReplica(func(p replica) int64 { return p.Start }), "kafka_topic_partition_oldest_offset",
			"First offset that consumers can read."},
		{log + "LogEndOffset", perReplica(func(p replica) int64 { return p.End }), "kafka_topic_partition_current_offset",
			"Offset of the next record."},
		{"kafka.log:type=LogManager,name=OfflineLogDirectoryCount", gauge(func(r *reading) any { return r.OfflineDirectories }), "barnabas_log_dirs_offline",
			"Failed or missing log directories."},
		{"kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs", source{"meter and histogram", "", flushes}, "barnabas_log_flush_seconds",
			"Log syncs. They are far more frequent than Kafka's, because acknowledged writes are synced."},

		{requests + "RequestsPerSec", source{"meter", "request", requestRates}, "",
			"Completed requests. `barnabas.jmx.exporter.request.versions` adds the property `version`."},
		{requests + "ErrorsPerSec", source{"meter", "request, error", errorRates}, "barnabas_request_errors_total",
			"Responses by their first error, or `NONE`. Kafka counts each partition of a response."},
		{requests + "TotalTimeMs", requestTime(activity.Total), "barnabas_request_seconds",
			"Sum of the next five times."},
		{requests + "RequestQueueTimeMs", requestTime(activity.RequestQueue), "barnabas_request_queue_seconds",
			"Wait before processing, except behind a long poll of the same connection."},
		{requests + "LocalTimeMs", requestTime(activity.Local), "",
			"Processing, including log syncs and commits to the metadata log."},
		{requests + "RemoteTimeMs", requestTime(activity.Remote), "",
			"Wait for followers, records or the members of a group."},
		{requests + "ResponseQueueTimeMs", requestTime(activity.ResponseQueue), "",
			"Wait of a finished response until its write begins."},
		{requests + "ResponseSendTimeMs", requestTime(activity.ResponseSend), "",
			"Duration of the write that contains the response."},
		{requests + "ThrottleTimeMs", requestTime(activity.Throttle), "barnabas_throttled_seconds_total",
			"Delay that a quota imposed."},
		{queues + "RequestQueueSize", gauge(func(r *reading) any { return r.QueuedRequests }), "barnabas_request_queue_size",
			"Requests that wait for memory or behind an earlier request of their connection."},
		{queues + "ResponseQueueSize", gauge(func(r *reading) any { return r.activity.UnsentResponses.Load() }), "",
			"Finished responses that are not yet written."},
		{"kafka.server:type=socket-server-metrics", source{"connections", "listener, networkProcessor", connections}, "barnabas_kafka_connections",
			"Connections of clients. The processor is always 0."},

		{groups + "NumGroups", groupsIn(""), "", "Groups, including those of ZooKeeper-based consumers."},
		{groups + "NumGroupsStable", groupsIn("Stable"), "", "Groups whose members have their assignments."},
		{groups + "NumGroupsPreparingRebalance", groupsIn("PreparingRebalance"), "", "Groups that wait for members to join."},
		{groups + "NumGroupsCompletingRebalance", groupsIn("CompletingRebalance"), "", "Groups that wait for an assignment."},
		{groups + "NumGroupsEmpty", groupsIn("Empty"), "", "Groups without members."},
		{groups + "NumGroupsDead", groupsIn("Dead"), "", "Groups that await removal. There are none, because a group is removed in one step."},
	}
}

// Equivalents maps metrics of the admin port to the closest MBean that a node serves.
func Equivalents() map[string]string {
	out := map[string]string{}
	for _, row := range mbeans() {
		if row.native != "" {
			out[row.native] = row.name
		}
	}
	return out
}
