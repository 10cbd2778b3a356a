package migration

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// declareDiverged declares a partition whose preferred leader is the last broker.
func (s *scenario) declareDiverged() {
	if last := len(s.Brokers) - 1; last > 0 {
		s.declare("diverged", [][]int{{last, 0}}, object{})
	}
}

// divergeReplica stops the last broker and gives it the longest log, with records that no other replica has.
func (s *scenario) divergeReplica() {
	if s.topics["diverged"] == nil {
		return
	}
	dead := s.Brokers[len(s.Brokers)-1]
	s.say("Stopping broker %d early and giving it a diverged log", dead.ID)
	s.StopKafka(syscall.SIGTERM, dead)
	// franz-go cannot use a partition of an old release while one of its replicas is down.
	harness.Tool(s.t, testtool.Programs, "Producer082", "", "--brokers", s.Bootstrap()[0], "--topic", "diverged", "--first", "10", "--count", "20",
		"--size", "2", "--property", "retries=1000", "--property", "max.in.flight.requests.per.connection=1")
	for offset := int64(10); offset < 30; offset++ {
		s.records[position{"diverged", 0, offset}] = record{key: fmt.Sprint(offset), value: fmt.Sprint(offset)}
	}

	file := filepath.Join(s.replicaDir(dead.ID, "diverged-0"), "00000000000000000000.log")
	original, err := os.ReadFile(file)
	s.must(err)
	var log []byte
	for round := range uint64(6) { // every format starts an entry with its offset and size, which the checksum does not cover
		for rest := original; len(rest) > 0; {
			size := 12 + binary.BigEndian.Uint32(rest[8:])
			log = append(binary.BigEndian.AppendUint64(log, binary.BigEndian.Uint64(rest)+10*round), rest[8:size]...)
			rest = rest[size:]
		}
	}
	s.must(os.WriteFile(file, log, 0o644))
	s.refused(s.Brokers[0], fmt.Sprint("broker ", dead.ID), "check")
}

// verifyDivergedReplica makes the formerly diverged replica the leader and reads from it.
func (s *scenario) verifyDivergedReplica() {
	if s.topics["diverged"] == nil {
		return
	}
	admin, conn := kadm.NewClient(s.modernClient()), s.zookeeper()
	defer admin.Close()
	defer conn.Close()
	s.eventually(func() error {
		results, err := admin.ElectLeaders(s.context(), kadm.ElectPreferredReplica, kadm.TopicsSet{"diverged": {0: {}}})
		if state, _ := s.partitionState(conn, "diverged", 0); state.Leader != len(s.Brokers)-1 {
			return fmt.Errorf("broker %d still leads: %+v, %v", state.Leader, results, err)
		}
		return nil
	})
	s.verifyHistory()
}
