//go:build release

package clients

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Each exception that the other tests make for a client is needed on Kafka too, and the expected records are those that
// Kafka's own consumer gets.
func TestKnownClientBugsShowOnKafka(t *testing.T) {
	kafka := startKafka(t, "1.1.1", 1)
	logs := build(t, matrixSeed, kafka.Bootstrap(), "", append([]shape{withEmptyEnd}, shapes...), plainTopics(t, kafka.Bootstrap()))
	emptyLastBatch(kafka, logs[0])

	m := &matrix{t: t, at: serverOf(kafka)}
	var sound, failing []*reading
	for i := range clients {
		c := &clients[i]
		switch {
		case c.name == "Java 1.1.1":
			sound = append(sound, m.start(c, logs...)...)
		case c.showsMarkers:
			sound = append(sound, m.start(c, named(logs, "aborted"))...)
		case c.failsOn != nil: // this shows that the client works at all
			sound = append(sound, m.start(c, named(logs, "trimmed"))...)
		}
		for _, l := range logs {
			if c.fails(l) {
				failing = append(failing, m.start(c, l)...)
			}
		}
	}
	m.await(sound, (*reading).pending, stallLimit)
	m.await(failing, func(r *reading) bool { return r.wrong == "" }, 10*time.Second)
	m.mu.Lock()
	for _, r := range failing {
		t.Logf("%s, topic %s: %s", r.client.name, r.log.topic, r.problem())
		if r.problem() == "" {
			t.Errorf("%s reads %s on Kafka, so it must on barnabas", r.client.name, r.log.topic)
		}
	}
	m.mu.Unlock()
	m.finish(sound, logs)
	m.report(sound)

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range sound {
		if r.client.showsMarkers && r.markers == 0 {
			t.Errorf("%s shows no transaction markers on Kafka", r.client.name)
		}
	}
}

func named(logs []*testLog, topic string) *testLog {
	return logs[slices.IndexFunc(logs, func(l *testLog) bool { return l.topic == topic })]
}

// emptyLastBatch gives a log of Kafka the end that a repair leaves in barnabas.
func emptyLastBatch(kafka *reference.Cluster, l *testLog) {
	kafka.StopKafka(syscall.SIGTERM, kafka.Brokers...)
	last := lastOf(lastOf(readSegments(l.t, vfs.OS(), filepath.Join(kafka.Brokers[0].LogDirs[0], l.topic+"-0"))))
	must(l.t, vfs.WriteTail(vfs.OS(), last.file, int64(last.end-len(last.Batch)), record.Emptied(nil, last.Batch)))
	l.drop(int64(last.BaseOffset()), int64(last.LastOffset()))
	kafka.StartKafka(kafka.Brokers...)
	l.end()
}
