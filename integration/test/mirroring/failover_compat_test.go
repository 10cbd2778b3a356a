//go:build compat

package mirroring

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestFailoverFromKafkaSkipsNothing(t *testing.T) {
	from, to := connect(t, reference.Kafka44(t).Addr), start(t, harness.Options{})
	lagBehindPipelines(from, to, 0)()
	if out := to.run("mirror failover m"); !strings.Contains(out, "groups may repeat input") {
		t.Error("the report does not mention repeats")
	}
	extra := checkOutputs(to)
	t.Logf("repeated: %v", extra)
	if maps.DeleteFunc(extra, func(_ string, n int) bool { return n == outputs }); len(extra) > len(pipelines) {
		t.Errorf("more partial transactions than can have been committing: %v", extra)
	}
}

func (s *site) startWordCount(name string) *testtool.Process {
	cmd := testtool.JavaCommand(context.Background(), s.t, testtool.KafkaStreams44, filepath.Join("..", "..", "rig", "java44", "Counter.java"),
		s.addr, "counter", "words", "counts", testtool.Folder(s.t), "repartition.purge.interval.ms=200", "topic.segment.ms=500", "topic.min.cleanable.dirty.ratio=0.01")
	_, err := cmd.StdinPipe() // it runs until its input ends
	must(s.t, err)
	return testtool.Start(s.t, name, cmd)
}

// awaitCounts reads n updates of the counts, each of which must add exactly one.
func (s *site) awaitCounts(n int) map[string]uint64 {
	counts := map[string]uint64{}
	cl := s.newClient(kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	for n > 0 {
		fetches := cl.PollFetches(s.ctx())
		must(s.t, fetches.Err())
		for _, r := range fetches.Records() {
			n--
			if counts[string(r.Key)]++; binary.BigEndian.Uint64(r.Value) != counts[string(r.Key)] {
				s.t.Fatalf("update %d of %s is %d", counts[string(r.Key)], r.Key, binary.BigEndian.Uint64(r.Value))
			}
		}
	}
	return counts
}

// The source is lost while the copy lags, the repartition topic is purged and the changelog compacted.
func TestStreamsCountIsExactAfterFailover(t *testing.T) {
	const partitions = 4
	options := harness.Options{Nodes: 3, Properties: map[string]string{"log.cleaner.backoff.ms": "500"}}
	from, to := start(t, options), start(t, options)
	from.run(fmt.Sprint("topic create words counts --partitions ", partitions))
	to.run("mirror create m --from " + from.addr)
	app := from.startWordCount("primary")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		for i := 0; ctx.Err() == nil; i++ {
			from.client.Produce(ctx, &kgo.Record{Topic: "words", Partition: int32(i % partitions), Value: fmt.Append(nil, "word", i%101)}, nil)
			time.Sleep(5 * time.Millisecond)
		}
	}()
	to.awaitCounts(1000)
	for range 10 {
		to.awaitNextCheckpoint("m")
	}
	to.run("mirror alter m --rate-limit 8KiB")
	time.Sleep(4 * time.Second) // for a lag of several commits and purges
	for _, n := range from.Nodes {
		n.Kill()
	}
	app.Kill()
	stop()
	to.run("mirror failover m")

	to.startWordCount("standby")
	words, want := to.readAll("words", partitions), map[string]uint64{}
	for _, r := range words {
		want[string(r.Value)]++
	}
	// New words at the end of every partition show that no repeated update is still to come.
	for i := range 40 * partitions {
		r := &kgo.Record{Topic: "words", Partition: int32(i % partitions), Value: fmt.Append(nil, "last", i)}
		must(t, to.client.ProduceSync(to.ctx(), r).FirstErr())
		words, want[string(r.Value)] = append(words, r), 1
	}
	if got := to.awaitCounts(len(words)); !maps.Equal(got, want) {
		t.Errorf("counts %v, want %v", got, want)
	}
}
