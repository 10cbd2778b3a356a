// Package javaclient compares barnabas with Apache Kafka 4.4 through Kafka's Java client.
//
// The program in java/ prints one outcome per step. testdata/kafka44.txt records Kafka's outcomes, and testdata/differences.txt
// the steps where barnabas deliberately differs. After changing a step, record again:
//
//	BARNABAS_UPDATE=1 go test -tags compat -run TestRecordingMatchesKafka ./integration/test/javaclient
package javaclient
