import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;

/** KafkaProducer, and the Admin methods for producers and transactions. */
final class ProducerSteps extends Scenario {
    static void run() throws Exception {
        sends();
        compression();
        transactions();
        fencing();
    }

    private static ProducerRecord<String, String> record(TopicPartition to, String value) {
        return new ProducerRecord<>(to.topic(), to.partition(), 1000L, null, value);
    }

    private static void sends() throws Exception {
        var to = topic("sent", 1, "max.message.bytes", "2000");
        var p = producer();
        step("send", () -> p.send(record(to, "x")));
        step("send tombstone", () -> p.send(record(to, null), (metadata, error) -> { }));
        var headers = new ProducerRecord<>("sent", 0, 0L, "", "");
        headers.headers().add("h", null).add("h", new byte[0]).add("", new byte[] {1});
        step("send headers", () -> p.send(headers));
        step("describeProducers", () -> admin.describeProducers(List.of(to)));
        step("describeProducers missing", () -> admin.describeProducers(List.of(MISSING), new DescribeProducersOptions().brokerId(1).timeoutMs(SHORT_MS)));
        step("send too large", () -> p.send(record(to, "x".repeat(3000))));
        step("send future timestamp", () -> p.send(new ProducerRecord<>("sent", 0, Long.MAX_VALUE / 2, "k", "v")));
        step("send no key to compacted", () -> p.send(new ProducerRecord<>("policy-compact", "v")));
        step("send invalid topic", () -> p.send(new ProducerRecord<>("a b", "v")));
        step("send LogAppendTime", () -> p.send(record(topic("stamped", 1, "message.timestamp.type", "LogAppendTime"), "x")).get().timestamp() > 1000);
        act("flush", p::flush);
        step("Producer.partitionsFor", () -> p.partitionsFor("data"));
        step("Producer.metrics", () -> p.metrics().isEmpty());
        act("Producer.registerMetricForSubscription", () -> p.registerMetricForSubscription(metric()));
        act("Producer.unregisterMetricFromSubscription", () -> p.unregisterMetricFromSubscription(metric()));
        step("Producer.clientInstanceId", () -> getsInstanceId(() -> p.clientInstanceId(POLL)));
        act("initTransactions without id", () -> p.initTransactions());
        act("Producer.close", () -> p.close(LONG));
        var strict = topic("strict", 1, "min.insync.replicas", "2");
        for (String acks : List.of("all", "1", "0")) {
            try (var q = producer("acks", acks, "enable.idempotence", "false", "retries", "0")) {
                if (acks.equals("all")) step("send with min.insync.replicas above the replication factor", () -> q.send(record(strict, "x")));
                step("send acks=" + acks, () -> q.send(record(to, acks)));
            }
        }
        try (var q = producer("max.block.ms", "" + SHORT_MS); var c = consumer()) {
            step("send missing topic", () -> q.send(record(MISSING, "x")));
            c.assign(List.of(to));
            step("poll sent records", () -> read(c, 6));
        }
    }

    private static void compression() throws Exception {
        String value = "x".repeat(10_000);
        var topics = new ArrayList<TopicPartition>();
        for (String stored : List.of("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd")) {
            topics.add(topic("codec-" + stored, 1, "compression.type", stored, "compression.lz4.level", "12"));
        }
        for (String sent : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            try (var p = producer("compression.type", sent)) {
                for (var to : topics) p.send(record(to, value));
            }
        }
        try (var c = consumer()) {
            for (var from : topics) {
                c.assign(List.of(from));
                step("poll " + from, () -> Render.value(read(c, 5)).replace(value, "value"));
                step("uncompressed batches in " + from, () -> TopicSteps.logDir().replicaInfos().get(from).size() / value.length());
            }
        }
        try (var p = producer("compression.type", "gzip"); var plain = producer()) {
            step("send too large after recompression", () -> p.send(record(topic("inflated", 1, "compression.type", "uncompressed", "max.message.bytes", "2000"), value)));
            var capped = topic("capped", 1, "max.decompressed.message.bytes", "2000");
            step("send compressed above max.decompressed.message.bytes", () -> p.send(record(capped, value)));
            step("send uncompressed above max.decompressed.message.bytes", () -> plain.send(record(capped, value)));
        }
    }

    private static void describeSettled(String id, String when) throws Exception {
        await(() -> !admin.describeTransactions(List.of(id)).description(id).get().state().name().startsWith("PREPARE"));
        step("describeTransactions " + when, () -> admin.describeTransactions(List.of(id)));
    }

    private static void transactions() throws Exception {
        var to = topic("transactional", 1);
        try (var p = producer("transactional.id", "txn"); var c = consumer("group.id", "txn-group", "isolation.level", "read_committed")) {
            c.assign(List.of(to));
            step("committed before a transaction", () -> c.committed(Set.of(to)));
            act("initTransactions", () -> p.initTransactions());
            describeSettled("txn", "new");
            act("commitTransaction without begin", p::commitTransaction);
            act("beginTransaction", p::beginTransaction);
            step("send in transaction", () -> p.send(record(to, "aborted")));
            describeSettled("txn", "ongoing");
            step("describeProducers in transaction", () -> admin.describeProducers(List.of(to)));
            step("listOffsets read_committed", () -> admin.listOffsets(Map.of(to, OffsetSpec.latest()), new ListOffsetsOptions(IsolationLevel.READ_COMMITTED)));
            step("listTransactions", () -> admin.listTransactions());
            step("listTransactions by state", () -> admin.listTransactions(new ListTransactionsOptions().filterStates(List.of(TransactionState.EMPTY))));
            step("listTransactions by duration", () -> admin.listTransactions(new ListTransactionsOptions().filterOnDuration(3_600_000)));
            for (String pattern : List.of("", "t.*", "t", "(")) {
                step("listTransactions matching '" + pattern + "'", () -> admin.listTransactions(new ListTransactionsOptions().filterOnTransactionalIdPattern(pattern)));
            }
            act("Producer.abortTransaction", p::abortTransaction);
            describeSettled("txn", "aborted");
            p.beginTransaction();
            p.send(record(to, "committed"));
            act("sendOffsetsToTransaction", () -> p.sendOffsetsToTransaction(Map.of(to, new OffsetAndMetadata(1, "m")), c.groupMetadata()));
            act("commitTransaction", p::commitTransaction);
            describeSettled("txn", "committed");
            step("poll read_committed", () -> read(c, 1));
            step("committed by a transaction", () -> c.committed(Set.of(to)));
            p.beginTransaction();
            act("sendOffsetsToTransaction unknown member", () -> p.sendOffsetsToTransaction(Map.of(to, new OffsetAndMetadata(2)),
                new ConsumerGroupMetadata("txn-group", 5, "unknown", Optional.empty())));
            act("Producer.abortTransaction after an error", p::abortTransaction);
        }
        try (var p = producer("transactional.id", "slow", "transaction.timeout.ms", "2000000000")) {
            act("initTransactions with excessive timeout", () -> p.initTransactions());
        }
        for (String id : List.of("missing", "")) step("describeTransactions '" + id + "'", () -> admin.describeTransactions(List.of(id)));
    }

    private static void fencing() throws Exception {
        for (String how : List.of("fenceProducers", "forceTerminateTransaction", "Admin.abortTransaction")) {
            var to = topic(how, 1);
            try (var p = producer("transactional.id", how)) {
                p.initTransactions();
                p.beginTransaction();
                p.send(record(to, "x"));
                p.commitTransaction(); // raises the epoch, so that a stale one exists
                p.beginTransaction();
                p.send(record(to, "x")).get();
                if (how.startsWith("Admin")) {
                    var open = admin.describeTransactions(List.of(how)).description(how).get();
                    step(how + " stale epoch", () -> admin.abortTransaction(new AbortTransactionSpec(to, open.producerId(), (short) (open.producerEpoch() - 1), 0)));
                    step(how, () -> admin.abortTransaction(new AbortTransactionSpec(to, open.producerId(), (short) open.producerEpoch(), 0)));
                } else {
                    step(how, () -> how.equals("fenceProducers") ? admin.fenceProducers(List.of(how)) : admin.forceTerminateTransaction(how));
                    act("commitTransaction after " + how, p::commitTransaction);
                }
            }
        }
        step("fenceProducers unused ID", () -> admin.fenceProducers(List.of("unused")));
        step("forceTerminateTransaction unused ID", () -> admin.forceTerminateTransaction("unknown"));
    }
}
