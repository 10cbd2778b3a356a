import java.util.*;
import org.apache.kafka.clients.admin.*;

/** Nodes, features and the metadata quorum. */
final class ClusterSteps extends Scenario {
    static void run() throws Exception {
        step("describeCluster", () -> admin.describeCluster());
        step("describeCluster with options", () -> admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true).includeFencedBrokers(true)));
        var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
        new TreeMap<>(features).forEach((name, range) -> step("describeFeatures " + name, () -> name.startsWith("barnabas") ? "present" : range.maxVersionLevel()));
        update("group.version", 1, FeatureUpdate.UpgradeType.UPGRADE);
        update("group.version", 99, FeatureUpdate.UpgradeType.UPGRADE);
        update("unknown", 1, FeatureUpdate.UpgradeType.UPGRADE);
        update("group.version", 0, FeatureUpdate.UpgradeType.SAFE_DOWNGRADE);
        step("describeMetadataQuorum", () -> {
            var q = admin.describeMetadataQuorum().quorumInfo().get();
            return new Object[] {q.leaderId(), q.highWatermark() > 0, q.voters().stream().map(v -> v.replicaId()).toList(), q.observers(), q.nodes().keySet()};
        });
        step("addRaftVoter", () -> admin.addRaftVoter(9, UNKNOWN_ID, Set.of()));
        step("removeRaftVoter", () -> admin.removeRaftVoter(9, UNKNOWN_ID));
        step("Admin.metrics", () -> admin.metrics().isEmpty());
        act("Admin.registerMetricForSubscription", () -> admin.registerMetricForSubscription(metric()));
        act("Admin.unregisterMetricFromSubscription", () -> admin.unregisterMetricFromSubscription(metric()));
        step("Admin.clientInstanceId", () -> getsInstanceId(() -> admin.clientInstanceId(POLL)));
        for (int id : new int[] {9, 1}) { // last, because Kafka unregisters its only broker
            step("unregisterController " + id, () -> admin.unregisterController(id));
            step("unregisterBroker " + id, () -> admin.unregisterBroker(id));
        }
    }

    private static void update(String feature, int level, FeatureUpdate.UpgradeType type) {
        step("updateFeatures " + feature + " " + level, () -> admin.updateFeatures(Map.of(feature, new FeatureUpdate((short) level, type))));
    }
}
