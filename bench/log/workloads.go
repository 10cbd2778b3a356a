package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// workload describes a benchmark and the systems that it compares.
type workload struct {
	name          string
	systems       []string // the first is the baseline
	run           step
	fill          step  // if set, it writes the dataset before the first round
	partitions    int32 // 0: no topic
	size          int   // of a value, in bytes
	rate          int   // records per second, if the workload has its own rate instead of -rate
	producers     int
	groups        int // each reads everything
	codec         string
	tail          bool // groups read while the records are produced
	transactional bool
	keyed         bool // franzProduce gives each record a distinct key
	paced         bool // runs at -rate on fresh clusters, and has a row in the disk table
	diskBound     bool // the disk's own throughput is measured between rounds
	onFollower    bool // all ZooKeeper sessions connect to one follower

	// dataset names a topic that lasts for all rounds, and for the next workload if that has the
	// same dataset. Without one, each round gets a new topic.
	dataset string

	about     string            // the client and the unit of the figures, for the wide comparison
	config    map[string]string // of the topic
	pinned    bool              // the first broker leads all partitions
	overTLS   bool              // clients use the TLS listeners of kafkaSecured and barnabasSecured
	format    int8              // of the records that encode returns
	batch     int               // the number of those records
	shared    *fixture          // what the cluster must hold besides the topic
	setupTime time.Duration     // an estimate of what the first round waits for: new clusters, fill and shared
	headStart time.Duration     // more warm-up time, for the first workload of a peer
}

// fixture is a state that is created once in a cluster, and stays.
type fixture struct{ create step }

// step runs a workload against one system for about one round.
type step func(context.Context, *bench, *side) (result, error)

var (
	againstKafka     = []string{kafka, barnabas}
	byDurability     = []string{kafka, kafkaFlush, barnabas, unsynced}
	againstOldKafka  = []string{oldKafka, barnabas}
	againstZooKeeper = []string{zookeeper, barnabas}

	// Kafka does not sync before it acknowledges, so producers also run with that durability.
	producingToKafka    = []string{kafka, barnabas, unsynced}
	producingToOldKafka = []string{oldKafka, barnabas, unsynced}
)

// publishedWorkloads run by default. Their order helps to warm the peers: latency follows Kafka's
// other workloads, and 0.8.2-produce follows the writes that fill the topic of 0.8.2-consume.
const publishedWorkloads = "franz-1k,franz-100,java-1k,franz-consume,latency," +
	"0.8.2-consume,0.8.2-consume-snappy,0.8.2-consume-gzip,0.8.2-produce,0.8.2-produce-snappy," +
	"znodes-32,commits-48,commits-3,commits-1,znodes-1"

// clientWorkloads use real clients.
var clientWorkloads = []workload{
	{name: "fixed-1000", systems: againstKafka, run: fixedRate, paced: true, dataset: "keyed-1000", partitions: 1000, size: 1024},
	{name: "keyed-1000", systems: againstKafka, run: franzProduce, keyed: true, dataset: "keyed-1000", partitions: 1000, size: 1024},
	{name: "fixed-100", systems: againstKafka, run: fixedRate, paced: true, dataset: "keyed-100", partitions: 100, size: 1024},
	{name: "fixed-6", systems: againstKafka, run: fixedRate, paced: true, dataset: "keyed-6", partitions: 6, size: 1024},
	{name: "slow-50", systems: againstKafka, run: fixedRate, rate: 100, dataset: "small-50", partitions: 50, size: 256},
	{name: "small-50", systems: againstKafka, run: fixedRate, rate: 1000, dataset: "small-50", partitions: 50, size: 256},
	{name: "slow-2000", systems: againstKafka, run: fixedRate, rate: 100, dataset: "small-2000", partitions: 2000, size: 256},
	{name: "small-2000", systems: againstKafka, run: fixedRate, rate: 1000, dataset: "small-2000", partitions: 2000, size: 256},
	{name: "restart-2000", systems: []string{barnabas}, run: restartUnderLoad, rate: 1000, dataset: "small-2000", partitions: 2000, size: 256},
	{name: "0.8.2-tail-2000", systems: againstOldKafka, run: legacyTail, rate: 100, dataset: "legacy-2000", partitions: 2000, size: 256},
	{name: "java-1k", systems: producingToKafka, run: producerPerformance, partitions: 6, size: 1024},
	{name: "latency", systems: byDurability, run: franzLatency, partitions: 6, size: 1024},
	{name: "franz-1k", systems: byDurability, run: franzProduce, diskBound: true, partitions: 6, size: 1024},
	{name: "franz-100", systems: producingToKafka, run: franzProduce, partitions: 6, size: 100},
	{name: "franz-consume", systems: againstKafka, run: franzConsume, fill: franzProduce, dataset: "filled", partitions: 6, size: 1024},
	{name: "0.8.2-produce", systems: producingToOldKafka, run: legacyProduce, partitions: 6, size: 256, codec: "none"},
	{name: "0.8.2-produce-snappy", systems: producingToOldKafka, run: legacyProduce, partitions: 6, size: 256, codec: "snappy"},
	{name: "0.8.2-produce-gzip", systems: producingToOldKafka, run: legacyProduce, partitions: 6, size: 256, codec: "gzip"},
	{name: "0.8.2-consume", systems: againstOldKafka, run: legacyConsume, fill: legacyFill,
		dataset: "legacy", partitions: 6, size: 256, codec: "none", groups: 1},
	{name: "0.8.2-consume-5g", systems: againstOldKafka, run: legacyConsume, fill: legacyFill,
		dataset: "legacy", partitions: 6, size: 256, codec: "none", groups: 5},
	{name: "0.8.2-consume-snappy", systems: againstOldKafka, run: legacyConsume, fill: legacyFill,
		dataset: "legacy-snappy", partitions: 6, size: 256, codec: "snappy", groups: 1},
	{name: "0.8.2-consume-snappy-5g", systems: againstOldKafka, run: legacyConsume, fill: legacyFill,
		dataset: "legacy-snappy", partitions: 6, size: 256, codec: "snappy", groups: 5},
	{name: "0.8.2-consume-gzip", systems: againstOldKafka, run: legacyConsume, fill: legacyFill,
		dataset: "legacy-gzip", partitions: 6, size: 256, codec: "gzip", groups: 1},
	{name: "commits-1", systems: againstZooKeeper, run: commitOffsets, groups: 1},
	{name: "commits-3", systems: againstZooKeeper, run: commitOffsets, groups: 3},
	{name: "commits-48", systems: againstZooKeeper, run: commitOffsets, groups: 48},
	{name: "znodes-32", systems: againstZooKeeper, run: createZnodes, size: 100, producers: 32},
	{name: "znodes-1", systems: againstZooKeeper, run: createZnodes, size: 100, producers: 1},
	{name: "znodes-32-follower", systems: againstZooKeeper, run: createZnodes, size: 100, producers: 32, onFollower: true},
	{name: "znodes-1-follower", systems: againstZooKeeper, run: createZnodes, size: 100, producers: 1, onFollower: true},
}

// generatorWorkloads cover many partitions, many readers and transactions. All but the last two use
// the generator of load.go.
var generatorWorkloads = []workload{
	{name: "produce-100", systems: againstKafka, run: generate, partitions: 6, size: 100, producers: 4},
	{name: "produce-1k", systems: againstKafka, run: generate, partitions: 6, size: 1024, producers: 4},
	{name: "produce-1k-transactional", systems: againstKafka, run: generate, partitions: 6, size: 1024, producers: 4, transactional: true},
	{name: "produce-100-600p", systems: againstKafka, run: generate, dataset: "wide", partitions: 600, size: 100, producers: 4},
	{name: "consume-1k-20g", systems: againstKafka, run: generate, fill: franzProduce, dataset: "filled", partitions: 6, size: 1024, groups: 20},
	{name: "tail-1k", systems: againstKafka, run: generate, partitions: 6, size: 1024, producers: 1, groups: 1, tail: true},
	{name: "tail-1k-20g", systems: againstKafka, run: generate, partitions: 6, size: 1024, producers: 1, groups: 20, tail: true},
	{name: "transactions", systems: againstKafka, run: runTransactions, partitions: transactionPartitions, producers: 1},
	{name: "transactions-32", systems: againstKafka, run: runTransactions, partitions: transactionPartitions, producers: 32},
}

func names(lines []workload) string {
	var all []string
	for _, l := range lines {
		all = append(all, l.name)
	}
	return strings.Join(all, ",")
}

func anyPaced(lines []workload) bool {
	return slices.ContainsFunc(lines, func(l workload) bool { return l.paced })
}

func find(all []workload, name string) (workload, error) {
	at := slices.IndexFunc(all, func(l workload) bool { return l.name == name })
	if at < 0 {
		return workload{}, fmt.Errorf("unknown workload %q; choose from %s", name, names(all))
	}
	return all[at], nil
}

// selectWorkloads resolves the -lines and -systems flags.
func selectWorkloads(selected, systems string) (lines []workload, err error) {
	all := slices.Concat(clientWorkloads, generatorWorkloads)
	for name := range strings.SplitSeq(selected, ",") {
		l, err := find(all, name)
		if err != nil {
			return nil, err
		}
		possible := []string{l.systems[0], barnabas, unsynced, plain}
		if l.systems[0] == kafka {
			possible = append(possible, kafkaFlush)
			if name != "java-1k" {
				possible = append(possible, kafkaTLS, barnabasTLS)
			}
		}
		if systems != "" {
			l.systems = strings.Split(systems, ",")
		}
		for _, s := range l.systems {
			if !slices.Contains(possible, s) {
				return nil, fmt.Errorf("%s cannot run against %q; choose from %s", name, s, strings.Join(possible, ","))
			}
		}
		lines = append(lines, l)
	}
	return lines, nil
}
