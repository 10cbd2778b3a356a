//go:build release || compat

// CI leaves out tests that run broker processes in real time.

package migration

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

func TestVerifyCatchesPlantedDifferences(t *testing.T) {
	t.Parallel()
	plantDifferences(t, "1.1.1")
}

// expectDifferences runs `migrate verify`, which must report exactly the lines with these prefixes.
func (s *scenario) expectDifferences(want []string, flags ...string) (report compare.Report) {
	s.t.Helper()
	var stderr strings.Builder
	cmd := s.command(s.Brokers[0], "verify", append(flags, "-o", "json")...)
	cmd.Stderr = &stderr
	out, _ := cmd.Output() // the exit status is checked below
	if err := json.Unmarshal(out, &report); err != nil {
		s.t.Fatalf("%v: %s", err, &stderr)
	}
	matches := func(f compare.Finding, prefix string) bool { return strings.HasPrefix(f.String(), prefix) }
	if slices.Sort(want); !slices.EqualFunc(report.Differences, want, matches) || cmd.ProcessState.ExitCode() != min(len(want), 1) {
		s.t.Errorf("%v, want the differences %q", cmd.ProcessState, want)
	}
	s.t.Log(&report)
	return report
}

func plantDifferences(t *testing.T, release reference.Release) {
	c := newCluster(t, reference.Layout{Release: release, Brokers: 1, Chroot: "/kafka"}, false,
		append(authorizerSettings(release), "delete.topic.enable=true")...)
	s := &scenario{binary: harness.Binary(t, false), began: time.Now(), clients: &clients{cluster: c}}
	s.declareHistory()
	s.declare("altered", s.spread(1), object{})
	s.declare("expiring", s.spread(1), object{"retention.ms": "1"})
	s.setZnodes(object{
		"/kafka/kafka-acl/Topic/codecs": object{"version": 1, "acls": []object{{"principal": "User:alice", "permissionType": "Allow", "operation": "Read", "host": "*"}}},
		"/kafka/config/clients/reports": object{"version": 1, "config": object{"producer_byte_rate": "5000000"}}})
	s.startKafka()
	s.seedHistory()
	s.fillWith("altered", 1, kgo.NoCompression())
	s.fillWith("expiring", 1, kgo.NoCompression())
	if s.hasTransactions() {
		defer s.openTransaction("across").Close()
	}
	s.prepare()
	s.refused(s.Brokers[0], "does not serve", "verify")
	s.StopKafka(syscall.SIGTERM, s.Brokers...)
	s.adopt()

	admin := kadm.NewClient(s.modernClient())
	defer admin.Close()
	check := func(_ any, err error) { t.Helper(); s.must(err) }
	deleteRecords := func(topic string, below int64) {
		deleted, err := admin.DeleteRecords(s.context(), offsetOf(topic, below))
		s.must(errors.Join(err, deleted.Error()))
	}
	if got := s.expectDifferences(nil).Compared; got.Records < 450 || got.Offsets != 4 || got.ACLs != 1 {
		t.Errorf("compared too little: %+v", got)
	}

	// Ordinary use is no difference, unless the operator has ruled it out.
	s.fillWith("altered", 1, kgo.NoCompression())
	s.commit("idle-kafka", 20)
	deleteRecords("expiring", 10)
	s.expectDifferences(nil, "--zookeeper-files", s.Ensemble[0].ZooData)
	s.expectDifferences([]string{"offset idle-kafka codecs-0: advanced from 17 to 20", "range altered-0: records were appended from offset 10 to 20"},
		"--exact", "--ignore", "expiring|pending")

	check(admin.DeleteTopic(s.context(), "empty"))
	check(admin.CreatePartitions(s.context(), 1, "altered"))
	deleteRecords("codecs", 7)
	s.commit("idle-kafka", 16)
	check(admin.DeleteGroup(s.context(), "idle-zookeeper"))
	check(admin.AlterTopicConfigs(s.context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "retention.ms"}, {Name: "max.message.bytes", Value: new("5000")}}, "codecs"))
	check(admin.AlterBrokerConfigs(s.context(), []kadm.AlterConfig{{Name: "log.segment.bytes", Value: new("5000000")}}))
	check(admin.AlterClientQuotas(s.context(), []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("reports")}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 7}}}}))
	check(admin.AlterUserSCRAMs(s.context(), nil, []kadm.UpsertSCRAM{{User: "bob", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: userPassword}}))
	mayRead := func(user string) *kadm.ACLBuilder {
		return kadm.NewACLs().Topics("codecs").ResourcePatternType(kadm.ACLPatternLiteral).Allow(user).AllowHosts("*").Operations(kadm.OpRead)
	}
	check(admin.DeleteACLs(s.context(), mayRead("User:alice")))
	check(admin.CreateACLs(s.context(), mayRead("User:bob")))
	harness.AlterRecord(t, filepath.Join(filepath.Dir(s.replicaDir(0, "altered-0")), ownDirectory+"0", "data", "partitions", "altered-0"), "codec0-0-0-3")
	s.expectDifferences([]string{
		"acl TOPIC:LITERAL:codecs ALLOW User:alice READ from *: missing from the copy",
		"acl TOPIC:LITERAL:codecs ALLOW User:bob READ from *: only in the copy",
		"offset idle-kafka codecs-0: 17 at the source and 16 in the copy",
		"offset idle-zookeeper codecs-0: 23 at the source, missing",
		"range codecs-0: the source starts at offset 0 and the copy at 7",
		"records altered-0: 1 with different checksums, the first at offset 3",
		"setting brokers/<default> log.segment.bytes: unset at the source",
		"setting clients/reports producer_byte_rate: 5000000 at the source and 7",
		"setting codecs max.message.bytes: unset at the source and 5000",
		"setting codecs retention.ms: 31536000000 at the source",
		"setting users/bob SCRAM-SHA-512 iterations: unset at the source",
		"topic altered: the partition count is 1 at the source and 2",
		"topic empty: missing from the copy",
	})
	s.run(s.Hosts, "finish", "--yes")
	s.refused(s.Brokers[0], "nothing to compare", "verify")
}
