//go:build release

// CI leaves out tests that run broker processes in real time.

package migration

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// Each mistake is refused with its cause, Kafka still starts afterwards, and the migration succeeds without a lost broker.
func TestBadInput(t *testing.T) {
	s := &scenario{binary: harness.Binary(t, false), clients: &clients{cluster: newCluster(t, reference.Layout{Release: "1.1.1", Brokers: 2, LogDirs: 2}, false)}}
	s.declare("codecs", s.spread(2), object{"segment.bytes": smallSegments})
	s.startKafka()
	s.fillWith("codecs", 10, kgo.NoCompression())
	first, lost := s.Brokers[0], s.Brokers[1]
	s.must(os.WriteFile(filepath.Join(s.Dir, "secret"), []byte(rand.Text()), 0o600))

	s.setZnodes(object{"/other/brokers/topics/foreign": object{"version": 1, "partitions": object{"0": []int{0}}}, "/other/brokers/ids": nil, "/other/controller_epoch": 1})
	s.refused(first, "another cluster", "prepare", "--override", "zookeeper.connect="+s.Connect()+"/other")

	segment := filepath.Join(s.replicaDir(first.ID, "codecs-0"), "00000000000000000000.log")
	intact, err := os.ReadFile(segment)
	s.must(err)
	s.must(os.WriteFile(segment, bytes.Replace(intact, []byte("..."), []byte("!!!"), 1), 0o644))
	s.refused(first, segment+" is corrupt", "prepare")
	s.must(os.WriteFile(segment, intact, 0o644))

	s.refused(first, "no complete import", "rehearse")
	s.run(s.Brokers, "prepare")
	taken, err := net.Listen("tcp", first.Addr(first.Ports.Cluster))
	s.must(err)
	s.refused(first, "could not open cluster.port", "rehearse")
	s.must(taken.Close())
	s.refused(first, "has not been adopted", "server")
	s.refused(first, "has not served", "finish", "--yes")
	s.StopKafka(syscall.SIGTERM, first)
	s.refused(first, "broker 1 is still running", "adopt")
	s.StopKafka(syscall.SIGTERM, lost)
	s.run(s.Brokers[:1], "adopt")

	const reassignment = "/admin/reassign_partitions"
	s.setZnodes(object{reassignment: object{"version": 1, "partitions": []object{{"topic": "codecs", "partition": 0, "replicas": s.topics["codecs"][0]}}}})
	s.refused(lost, "reassignment is in progress", "adopt")
	s.startKafka()
	s.awaitGone(reassignment)
	s.refused(first, "Kafka is running", "server")
	s.fillWith("codecs", 1, kgo.GzipCompression())
	records := s.read("codecs")
	s.StopKafka(syscall.SIGKILL, s.Brokers...)
	s.StopZooKeeper()
	s.copiedFiles = true
	s.refused(first, "Kafka has run since", "server")

	s.run(s.Brokers[:1], "adopt")
	s.startUntil(first, "waiting for broker 1").Kill()
	s.run(s.Brokers[:1], "adopt", "--without", "1")
	s.startUntil(first, "serving clients")
	s.Brokers = s.Brokers[:1]
	if s.report(differences(records, s.read("codecs"))); len(records) != 220 {
		t.Errorf("got %d records, want 220", len(records))
	}
	s.refused(first, "already adopted", "adopt")
}

func (s *scenario) startUntil(h *reference.Host, message string) *testtool.Process {
	s.t.Helper()
	p := s.Start(h.Dir, "barnabas", s.command(h, "server"))
	s.eventually(func() error {
		if log := p.Tail(200); !strings.Contains(log, message) {
			return fmt.Errorf("no %q in:\n%s", message, log)
		}
		return nil
	})
	return p
}
