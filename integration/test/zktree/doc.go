// Package zktree compares the ZooKeeper tree and the four-letter words of barnabas, field by field, with those of Apache Kafka 1.1.1 and the ZooKeeper 3.4.10
// that it ships with.
//
// TestTreeMatchesKafka compares barnabas with the recordings in testdata. TestRecordingsMatchKafka, built with the tag compat, compares the recordings with a
// live Kafka, and rewrites them with BARNABAS_UPDATE=1.
//
// TestWritesHaveKafkasEffectOrFail and TestRecordedWritesMatchKafka do the same for the outcome of every kind of write under /admin, /config and /brokers, with
// Kafka 1.1.1 and 3.9.1. The tests in reads_test.go check that a read sees what another node has acknowledged.
package zktree
