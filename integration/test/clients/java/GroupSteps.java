import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Every Admin method for groups, on active, empty and missing groups of each type. */
final class GroupSteps extends Scenario {
    private static final TopicPartition DATA = new TopicPartition("data", 0), OTHER = new TopicPartition("sent", 0);

    static void run() throws Exception {
        for (String protocol : List.of("classic", "consumer")) {
            String group = "admin-" + protocol;
            var c = consumer("group.protocol", protocol, "group.id", group, "group.instance.id", "static");
            c.subscribe(List.of("data"));
            read(c, 3);
            c.commitSync(Map.of(DATA, new OffsetAndMetadata(3)));
            inspect(group, "active " + protocol);
            modify(group, "active " + protocol);
            c.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.REMAIN_IN_GROUP));
            step("removeMembersFromConsumerGroup static " + protocol, () -> remove(group, "static"));
            inspect(group, "empty " + protocol);
            modify(group, "empty " + protocol);
        }
        share();
        inspect("missing", "missing");
        inspect("", "unnamed");
        for (String group : List.of("missing", "")) {
            String name = " '" + group + "'";
            step("deleteConsumerGroups" + name, () -> admin.deleteConsumerGroups(List.of(group)));
            step("deleteStreamsGroups" + name, () -> admin.deleteStreamsGroups(List.of(group)));
            step("deleteShareGroups" + name, () -> admin.deleteShareGroups(List.of(group)));
            step("deleteConsumerGroupOffsets" + name, () -> admin.deleteConsumerGroupOffsets(group, Set.of(DATA)));
            step("deleteShareGroupOffsets" + name, () -> admin.deleteShareGroupOffsets(group, Set.of("data")));
            step("removeMembersFromConsumerGroup" + name, () -> remove(group, "static"));
        }
        for (String group : List.of("admin-simple", "a b/c", "")) {
            step("alterConsumerGroupOffsets new '" + group + "'", () -> admin.alterConsumerGroupOffsets(group, Map.of(DATA, new OffsetAndMetadata(1))));
        }
        inspect("admin-simple", "simple");
        step("deleteStreamsGroups simple", () -> admin.deleteStreamsGroups(List.of("admin-simple")));
    }

    private static Object remove(String group, String instance) {
        return admin.removeMembersFromConsumerGroup(group, new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove(instance))));
    }

    private static void inspect(String group, String what) {
        var ids = List.of(group);
        step("describeConsumerGroups " + what, () -> admin.describeConsumerGroups(ids));
        step("describeClassicGroups " + what, () -> admin.describeClassicGroups(ids).all().thenApply(all -> what.endsWith("consumer") ? all.keySet() : all));
        step("describeShareGroups " + what, () -> admin.describeShareGroups(ids));
        step("describeStreamsGroups " + what, () -> admin.describeStreamsGroups(ids));
        step("listGroups " + what, () -> admin.listGroups().all().get().stream().filter(g -> g.groupId().equals(group)).toList());
        var filter = new ListGroupsOptions().inGroupStates(Set.of(GroupState.STABLE)).withTypes(Set.of(GroupType.CONSUMER, GroupType.SHARE));
        step("listGroups filtered " + what, () -> admin.listGroups(filter).all().get().stream().anyMatch(g -> g.groupId().equals(group)));
        step("listConsumerGroups " + what, () -> admin.listConsumerGroups().all().get().stream().filter(g -> g.groupId().equals(group)).toList());
        step("listConsumerGroupOffsets " + what, () -> admin.listConsumerGroupOffsets(group));
        step("listConsumerGroupOffsets no partitions " + what, () -> admin.listConsumerGroupOffsets(Map.of(group, new ListConsumerGroupOffsetsSpec().topicPartitions(List.of()))));
        step("listStreamsGroupOffsets " + what, () -> admin.listStreamsGroupOffsets(Map.of(group, new ListStreamsGroupOffsetsSpec().topicPartitions(List.of(DATA, MISSING)))));
        if (!what.endsWith("share")) step("listShareGroupOffsets " + what, () -> admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())));
    }

    private static void modify(String group, String what) {
        step("alterConsumerGroupOffsets " + what, () -> admin.alterConsumerGroupOffsets(group, Map.of(DATA, new OffsetAndMetadata(1))));
        step("alterStreamsGroupOffsets " + what, () -> admin.alterStreamsGroupOffsets(group, Map.of(OTHER, new OffsetAndMetadata(1))));
        step("alterShareGroupOffsets " + what, () -> admin.alterShareGroupOffsets(group, Map.of(DATA, 1L)));
        step("deleteConsumerGroupOffsets " + what, () -> admin.deleteConsumerGroupOffsets(group, Set.of(DATA)));
        step("deleteConsumerGroupOffsets missing topic " + what, () -> admin.deleteConsumerGroupOffsets(group, Set.of(MISSING)));
        step("deleteStreamsGroupOffsets " + what, () -> admin.deleteStreamsGroupOffsets(group, Set.of(OTHER)));
        step("deleteShareGroupOffsets " + what, () -> admin.deleteShareGroupOffsets(group, Set.of("data")));
        step("removeMembersFromConsumerGroup unknown member " + what, () -> remove(group, "unknown"));
        step("delete group " + what, () -> what.endsWith("share") ? admin.deleteShareGroups(List.of(group)) : admin.deleteConsumerGroups(List.of(group)));
    }

    private static void share() throws Exception {
        String group = "admin-share";
        alter(new ConfigResource(ConfigResource.Type.GROUP, group), AlterConfigOp.OpType.SET, "share.auto.offset.reset", "earliest").all().get();
        barrier();
        try (var c = new KafkaShareConsumer<>(config("group.id", group), new StringDeserializer(), new StringDeserializer())) {
            c.subscribe(List.of("data"));
            await(() -> !c.poll(POLL).isEmpty());
            c.commitSync();
            inspect(group, "active share");
            modify(group, "active share");
        }
        await(() -> admin.describeShareGroups(List.of(group)).all().get().get(group).members().isEmpty());
        inspect(group, "empty share");
        for (var p : List.of(DATA, MISSING)) step("alterShareGroupOffsets " + p, () -> admin.alterShareGroupOffsets(group, Map.of(p, 2L)));
        for (var partitions : List.of(List.of(DATA), List.of(MISSING), List.<TopicPartition>of())) {
            step("listShareGroupOffsets " + partitions, () -> admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec().topicPartitions(partitions))));
        }
        modify(group, "empty share");
    }
}
