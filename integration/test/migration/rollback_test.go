//go:build compat

package migration

import (
	"bytes"
	"crypto/rand"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// A rollback that fails on one broker changes nothing on any. The next one completes the replica
// that stopped early, which Kafka 0.10 elects if it starts first.
func TestRollbackOfALaggingReplica(t *testing.T) {
	s := &scenario{binary: harness.Binary(t, false), clients: &clients{cluster: newCluster(t, reference.Layout{Release: "0.10.2.2", Brokers: 3}, false)}}
	s.declare("codecs", [][]int{{0, 1, 2}}, object{"segment.bytes": smallSegments, "unclean.leader.election.enable": "true"})
	s.startKafka()
	s.fillWith("codecs", 10, kgo.NoCompression())
	s.prepare()
	s.StopKafka(syscall.SIGTERM, s.Brokers...)
	sums := s.adopt()
	s.awaitInSync()
	s.must(errors.Join(s.nodes[0].Signal(syscall.SIGTERM), s.nodes[0].WaitFor(timeout)))
	s.nodes = s.nodes[1:]
	client := s.modernClient()
	s.fill(client, "codecs", "new", 10)
	client.Close()
	s.stopBarnabas()

	segments, err := filepath.Glob(filepath.Join(filepath.Dir(s.replicaDir(2, "codecs-0")), ownDirectory+"0/data/partitions/codecs-0/*.log"))
	s.must(err)
	restore := s.corrupt(segments[0])
	s.StartZooKeeper()
	var attempts sync.WaitGroup
	for _, h := range s.Brokers {
		attempts.Go(func() { s.refused(h, "Nothing was changed", "rollback") })
	}
	attempts.Wait()
	maps.DeleteFunc(sums, func(file, _ string) bool { return strings.Contains(file, "version-2") })
	s.report(differences(sums, s.checksums()))
	restore()

	s.run(s.Brokers, "rollback")
	s.StartKafka(s.Brokers[0])
	s.StartKafka(s.Brokers[1:]...)
	s.awaitInSync()
	if n := len(s.read("codecs")); n != 200 {
		t.Errorf("Kafka has %d of 200 records", n)
	}
}

func (s *scenario) corrupt(segment string) (restore func()) {
	intact, err := os.ReadFile(segment)
	s.must(errors.Join(err, os.WriteFile(segment, bytes.Replace(intact, []byte("..."), []byte("!!!"), 1), 0o644)))
	return func() { s.must(os.WriteFile(segment, intact, 0o644)) }
}

// What was excluded stays on disk and in ZooKeeper, even through a rollback that overwrites a later run of Kafka.
func TestExclusions(t *testing.T) {
	s := &scenario{binary: harness.Binary(t, false), clients: &clients{cluster: newCluster(t, reference.Layout{Release: "1.1.1", Brokers: 1}, false)}}
	s.declare("codecs", s.spread(1), object{"segment.bytes": smallSegments})
	s.declare("junk", s.spread(1), object{})
	s.startKafka()
	s.fillWith("codecs", 10, kgo.NoCompression())
	s.fillWith("junk", 1, kgo.NoCompression())
	h, junk := s.Brokers[0], s.read("junk")
	segment := filepath.Join(s.replicaDir(h.ID, "codecs-0"), "00000000000000000000.log")
	s.corrupt(segment)
	s.must(os.WriteFile(filepath.Join(s.Dir, "secret"), []byte(rand.Text()), 0o600))
	s.refused(h, "--exclude-corrupt codecs-0/00000000000000000000.log", "check")
	s.run(s.Brokers, "prepare", "--exclude-topic", "junk", "--exclude-corrupt", segment)
	s.run(s.Brokers, "rehearse")
	s.StopKafka(syscall.SIGTERM, h)
	s.adopt()
	records := s.read("codecs")
	if len(records) < 90 || len(records) >= 100 {
		t.Errorf("barnabas has %d of 100 records, want all but one batch of at most 10", len(records))
	}
	s.run(s.Brokers, "verify")
	s.stopBarnabas()

	s.must(os.Remove(filepath.Join(h.LogDirs[0], startGuard)))
	s.StartZooKeeper()
	s.StartKafka(h)
	s.fillWith("codecs", 1, kgo.GzipCompression())
	s.StopKafka(syscall.SIGTERM, h)
	s.refused(h, "has written to codecs-0", "rollback")
	s.refused(h, "--yes", "rollback", "--overwrite-kafka")
	s.refused(h, segment+" out of log.dirs", "rollback", "--overwrite-kafka", "--yes")
	s.must(os.Remove(segment))
	s.run(s.Brokers, "rollback", "--overwrite-kafka", "--yes")
	s.run(s.Brokers, "finish", "--yes")
	s.StartKafka(h)
	s.report(differences(records, s.read("codecs")))
	s.report(differences(s.read("codecs"), records))
	s.report(differences(junk, s.read("junk")))
}
