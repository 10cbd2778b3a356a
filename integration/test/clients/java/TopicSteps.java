import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.*;

/** Topics, partitions, offsets and log directories. */
final class TopicSteps extends Scenario {
    static void run() throws Exception {
        var data = topic("data", 2);
        fill(data, 1000, 3000, 2000);
        create();
        list();
        partitions();
        offsets(data);
        logDirs(data);
        delete();
    }

    private static void create(String what, NewTopic t) throws Exception {
        change("createTopics " + what, () -> {
            var r = admin.createTopics(List.of(t));
            return new Object[] {r.numPartitions(t.name()).get(), r.replicationFactor(t.name()), r.topicId(t.name())};
        });
    }

    private static void create() throws Exception {
        create("defaults", new NewTopic("a.b", Optional.empty(), Optional.empty()));
        create("assigned", new NewTopic("assigned", Map.of(0, List.of(1), 1, List.of(1))));
        for (String name : List.of("data", "", ".", "a b", "__cluster_metadata")) create("name '" + name + "'", new NewTopic(name, 1, (short) 1));
        create("long name", new NewTopic("x".repeat(250), 1, (short) 1));
        for (int n : new int[] {0, -2, 2_000_000}) create(n + " partitions", new NewTopic("bad", n, (short) 1));
        for (short n : new short[] {0, -2, 2}) create(n + " replicas", new NewTopic("bad", 1, n));
        for (var a : List.of(Map.of(0, List.of(9)), Map.of(0, List.of(1, 1)), Map.of(1, List.of(1)), Map.of(0, List.<Integer>of()))) {
            create("assignment " + a, new NewTopic("bad", a));
        }
        for (String name : List.of("validated", "a_b")) {
            step("createTopics validate " + name, () -> admin.createTopics(List.of(new NewTopic(name, 1, (short) 1)), new CreateTopicsOptions().validateOnly(true)));
        }
    }

    private static void list() throws Exception {
        step("listTopics", () -> admin.listTopics().listings());
        step("listTopics internal", () -> admin.listTopics(new ListTopicsOptions().listInternal(true)).names());
        for (String name : List.of("data", "missing", "a b", "")) step("describeTopics '" + name + "'", () -> admin.describeTopics(List.of(name)).allTopicNames());
        var options = new DescribeTopicsOptions().includeAuthorizedOperations(true).partitionSizeLimitPerResponse(1);
        step("describeTopics paged", () -> admin.describeTopics(List.of("data", "a.b"), options).allTopicNames());
        step("describeTopics by id", () -> admin.describeTopics(idOf("data")).allTopicIds());
        step("describeTopics unknown id", () -> admin.describeTopics(TopicCollection.ofTopicIds(List.of(UNKNOWN_ID))).allTopicIds());
    }

    static TopicCollection idOf(String name) throws Exception {
        return TopicCollection.ofTopicIds(List.of(admin.describeTopics(List.of(name)).allTopicNames().get().get(name).topicId()));
    }

    private static void partitions() throws Exception {
        for (int n : new int[] {-1, 1, 2, 3}) change("createPartitions to " + n, () -> admin.createPartitions(Map.of("assigned", NewPartitions.increaseTo(n))));
        for (var a : List.<List<List<Integer>>>of(List.of(), List.of(List.of()), List.of(List.of(9)), List.of(List.of(1, 1)), List.of(List.of(1), List.of(1)), List.of(List.of(1)))) {
            change("createPartitions on " + a, () -> admin.createPartitions(Map.of("assigned", NewPartitions.increaseTo(4, a))));
        }
        step("createPartitions missing", () -> admin.createPartitions(Map.of("missing", NewPartitions.increaseTo(2))));
        for (var p : List.of(new TopicPartition("assigned", 0), new TopicPartition("assigned", 9), MISSING)) {
            for (var type : ElectionType.values()) step("electLeaders " + type + " " + p, () -> admin.electLeaders(type, Set.of(p)).partitions());
            for (var to : List.of(List.of(1), List.of(9), List.of(1, 1), List.of(-1))) {
                step("alterPartitionReassignments " + p + " " + to, () -> admin.alterPartitionReassignments(Map.of(p, Optional.of(new NewPartitionReassignment(to)))));
            }
            step("alterPartitionReassignments cancel " + p, () -> admin.alterPartitionReassignments(Map.of(p, Optional.empty())));
            step("listPartitionReassignments " + p, () -> admin.listPartitionReassignments(Set.of(p)));
        }
        step("electLeaders all", () -> admin.electLeaders(ElectionType.PREFERRED, null).partitions());
        step("electLeaders none", () -> admin.electLeaders(ElectionType.PREFERRED, Set.of()).partitions());
        step("listPartitionReassignments all", () -> admin.listPartitionReassignments());
    }

    private static void offsets(TopicPartition data) throws Exception {
        var empty = new TopicPartition("data", 1);
        for (var spec : List.of(OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.maxTimestamp(), OffsetSpec.earliestLocal(), OffsetSpec.latestTiered(),
                OffsetSpec.earliestPendingUpload())) {
            step("listOffsets " + spec.getClass().getSimpleName(), () -> admin.listOffsets(Map.of(data, spec, empty, spec)));
        }
        for (long t : new long[] {0, 1500, 3000, 3001, -99}) step("listOffsets at " + t, () -> admin.listOffsets(Map.of(data, OffsetSpec.forTimestamp(t))));
        step("listOffsets invalid name", () -> admin.listOffsets(Map.of(new TopicPartition("a b", 0), OffsetSpec.latest())));
        var trimmed = topic("trimmed", 1);
        fill(trimmed, 1, 2, 3);
        for (long offset : new long[] {1, 0, 99, -2, -1}) {
            step("deleteRecords before " + offset, () -> admin.deleteRecords(Map.of(trimmed, RecordsToDelete.beforeOffset(offset))).lowWatermarks());
        }
        for (String policy : List.of("compact", "")) {
            var p = topic("policy-" + policy, 1, "cleanup.policy", policy);
            step("deleteRecords with policy '" + policy + "'", () -> admin.deleteRecords(Map.of(p, RecordsToDelete.beforeOffset(0))));
        }
    }

    static LogDirDescription logDir() throws Exception {
        return admin.describeLogDirs(List.of(1)).allDescriptions().get().get(1).values().iterator().next();
    }

    private static void logDirs(TopicPartition data) throws Exception {
        step("describeLogDirs", () -> new Object[] {logDir().error(), logDir().totalBytes().isPresent(), logDir().replicaInfos().get(data)});
        step("describeLogDirs unknown broker", () -> admin.describeLogDirs(List.of(9), new DescribeLogDirsOptions().timeoutMs(SHORT_MS)).allDescriptions());
        String dir = admin.describeLogDirs(List.of(1)).allDescriptions().get().get(1).keySet().iterator().next();
        for (String name : List.of("data", "missing")) {
            var replica = new TopicPartitionReplica(name, 0, 1);
            step("describeReplicaLogDirs " + name, () -> admin.describeReplicaLogDirs(List.of(replica)));
            step("alterReplicaLogDirs " + name, () -> admin.alterReplicaLogDirs(Map.of(replica, dir)));
            step("alterReplicaLogDirs unknown directory " + name, () -> admin.alterReplicaLogDirs(Map.of(replica, dir + "-unknown")));
        }
    }

    private static void delete() throws Exception {
        for (String name : List.of("a.b", "missing", "a b")) change("deleteTopics '" + name + "'", () -> admin.deleteTopics(List.of(name)));
        change("deleteTopics with options", () -> admin.deleteTopics(List.of("trimmed"), new DeleteTopicsOptions()));
        change("deleteTopics by id", () -> admin.deleteTopics(idOf("assigned")));
        step("deleteTopics unknown id", () -> admin.deleteTopics(TopicCollection.ofTopicIds(List.of(UNKNOWN_ID))));
        step("listTopics after deletion", () -> admin.listTopics().names());
    }
}
