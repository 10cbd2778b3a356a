import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;

/** ACLs, quotas, SCRAM credentials and delegation tokens. */
final class SecuritySteps extends Scenario {
    static void run() throws Exception {
        acls();
        quotas();
        scram();
        tokens();
    }

    private static CreateAclsResult allow(ResourceType type, String name, PatternType pattern, String principal) {
        return admin.createAcls(List.of(new AclBinding(new ResourcePattern(type, name, pattern), new AccessControlEntry(principal, "*", AclOperation.READ, AclPermissionType.ALLOW))));
    }

    private static void acls() throws Exception {
        change("createAcls", () -> allow(ResourceType.TOPIC, "dat", PatternType.PREFIXED, "User:guest"));
        change("createAcls again", () -> allow(ResourceType.TOPIC, "dat", PatternType.PREFIXED, "User:guest"));
        change("createAcls empty name", () -> allow(ResourceType.TOPIC, "", PatternType.LITERAL, "User:guest"));
        change("createAcls wrong cluster", () -> allow(ResourceType.CLUSTER, "other", PatternType.LITERAL, "User:guest"));
        change("createAcls invalid principal", () -> allow(ResourceType.TOPIC, "data", PatternType.LITERAL, "guest"));
        for (String name : Arrays.asList(null, "", "data")) {
            step("describeAcls matching '" + name + "'", () -> admin.describeAcls(new AclBindingFilter(new ResourcePatternFilter(ResourceType.ANY, name, PatternType.MATCH), AccessControlEntryFilter.ANY)));
            step("describeAcls principal '" + name + "'", () -> admin.describeAcls(new AclBindingFilter(ResourcePatternFilter.ANY, new AccessControlEntryFilter(name, null, AclOperation.ANY, AclPermissionType.ANY))));
        }
        var properties = new Properties();
        properties.putAll(config("sasl.jaas.config", jaas("guest")));
        try (var guest = Admin.create(properties)) {
            step("guest listTopics", () -> guest.listTopics().names());
            for (String name : List.of("data", "sent")) step("guest describeTopics by id " + name, () -> guest.describeTopics(TopicSteps.idOf(name)).allTopicIds());
            var loggers = new ConfigResource(ConfigResource.Type.BROKER_LOGGER, "1");
            step("guest describeConfigs loggers", () -> guest.describeConfigs(List.of(loggers)));
            step("guest incrementalAlterConfigs loggers", () -> guest.incrementalAlterConfigs(Map.of(loggers, List.of(new AlterConfigOp(new ConfigEntry("root", "ERROR"), AlterConfigOp.OpType.SET)))));
            step("guest deleteAcls", () -> guest.deleteAcls(List.of(AclBindingFilter.ANY)));
        }
        change("deleteAcls empty name", () -> admin.deleteAcls(List.of(new AclBindingFilter(new ResourcePatternFilter(ResourceType.ANY, "", PatternType.ANY), AccessControlEntryFilter.ANY))));
        change("deleteAcls", () -> admin.deleteAcls(List.of(AclBindingFilter.ANY)));
    }

    private static void quota(String key, Double value, String... entity) throws Exception {
        var alteration = new ClientQuotaAlteration(new ClientQuotaEntity(pairs(entity)), List.of(new ClientQuotaAlteration.Op(key, value)));
        change("alterClientQuotas " + Arrays.toString(entity) + " " + key + "=" + value, () -> admin.alterClientQuotas(List.of(alteration)));
    }

    private static void quotas() throws Exception {
        for (Double rate : Arrays.asList(null, -1.0, 0.0, 1.5, 1e9)) quota("producer_byte_rate", rate, "user", "u");
        for (String[] entity : new String[][] {{"user", null}, {"user", ""}, {"user", "u", "client-id", "c"}, {"unknown", "x"}, {"ip", "127.0.0.2"}, {}}) {
            quota("consumer_byte_rate", 1e9, entity);
        }
        quota("unknown", 1.0, "user", "u");
        quota("connection_creation_rate", 100.0, "ip", "127.0.0.2");
        quota("connection_creation_rate", 100.0, "ip", "127.0.0.2", "user", "u");
        step("describeClientQuotas", () -> admin.describeClientQuotas(ClientQuotaFilter.all()));
        for (var c : List.of(ClientQuotaFilterComponent.ofEntity("user", "u"), ClientQuotaFilterComponent.ofEntity("user", ""), ClientQuotaFilterComponent.ofDefaultEntity("user"),
                ClientQuotaFilterComponent.ofEntityType("user"), ClientQuotaFilterComponent.ofEntityType("unknown"), ClientQuotaFilterComponent.ofEntityType(""))) {
            step("describeClientQuotas " + c, () -> admin.describeClientQuotas(ClientQuotaFilter.contains(List.of(c))));
            step("describeClientQuotas only " + c, () -> admin.describeClientQuotas(ClientQuotaFilter.containsOnly(List.of(c))));
        }
    }

    private static UserScramCredentialAlteration credential(String user, int iterations) {
        return new UserScramCredentialUpsertion(user, new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, iterations), "password");
    }

    private static void scram() throws Exception {
        for (int n : new int[] {1, 20_000, 4096}) change("alterUserScramCredentials iterations " + n, () -> admin.alterUserScramCredentials(List.of(credential("s", n))));
        change("alterUserScramCredentials empty name", () -> admin.alterUserScramCredentials(List.of(credential("", 4096))));
        change("alterUserScramCredentials duplicate", () -> admin.alterUserScramCredentials(List.of(credential("s", 4096), credential("s", 4096))));
        step("describeUserScramCredentials", () -> admin.describeUserScramCredentials());
        for (var users : List.of(List.<String>of(), List.of("s"), List.of("s", "s"), List.of("missing"))) {
            step("describeUserScramCredentials " + users, () -> admin.describeUserScramCredentials(users));
        }
        for (var m : ScramMechanism.values()) change("alterUserScramCredentials delete " + m, () -> admin.alterUserScramCredentials(List.of(new UserScramCredentialDeletion("s", m))));
    }

    private static void tokens() throws Exception {
        var created = admin.createDelegationToken();
        change("createDelegationToken", () -> created);
        step("createDelegationToken invalid renewer", () -> admin.createDelegationToken(new CreateDelegationTokenOptions().renewers(List.of(new KafkaPrincipal("Group", "g")))));
        step("describeDelegationToken", () -> admin.describeDelegationToken());
        step("describeDelegationToken no owners", () -> admin.describeDelegationToken(new DescribeDelegationTokenOptions().owners(List.of())));
        byte[] hmac = created.delegationToken().get().hmac();
        change("renewDelegationToken", () -> admin.renewDelegationToken(hmac));
        change("expireDelegationToken", () -> admin.expireDelegationToken(hmac));
        step("renewDelegationToken unknown", () -> admin.renewDelegationToken(new byte[1]));
        step("expireDelegationToken unknown", () -> admin.expireDelegationToken(new byte[0]));
    }
}
