package formats

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

// sample is a data directory of an archive, with a node of this build that is configured to open it.
type sample struct {
	t           *testing.T
	format      string
	dir         string // where the archive is unpacked
	dataDir     string // the log directory, or the node's part of it after a migration
	node        *harness.Node
	saslAddress string   // empty if the sample has no users
	credentials []string // flags for subcommands that use the admin port
	want        Contents
}

func unpackSample(t *testing.T, format, name string) *sample {
	t.Helper()
	cluster := harness.Prepare(t, harness.Options{Joined: true}) // so that the node has no configured identity
	s := &sample{t: t, format: format, dir: cluster.Dir, node: cluster.Node(1)}
	s.node.Configure(map[string]string{"log.dirs": filepath.Join(s.dir, name)})
	s.unpack(name)
	text, err := os.ReadFile(filepath.Join(s.dir, name+ContentsSuffix))
	if err = errors.Join(err, json.Unmarshal(text, &s.want)); err != nil {
		t.Fatal(err)
	}
	if s.dataDir, err = livedata.Resolve(s.node.LogDirs()[0]); err != nil {
		t.Fatal(err)
	}
	if slices.Contains(migrated, format) {
		s.requireLinkedSegments()
	}
	if slices.Contains(withSkips, format) {
		s.files(MarkerTopic, ".skipped")
	}
	if slices.Contains(unversioned, format) {
		return s
	}
	// The generator leaves out what a release seems not to support.
	if len(s.want.Users) == 0 || name == Killed && s.want.Open == nil {
		t.Fatal("the sample lacks users or transactions, which every release supports")
	}
	s.enableSASL()
	return s
}

// enableSASL adds a listener for the sample's users. The admin port then requires the password of one too.
func (s *sample) enableSASL() {
	s.t.Helper()
	s.saslAddress = fmt.Sprint("127.0.0.1:", testtool.FreePort(s.t))
	listeners := "PLAINTEXT://" + s.node.Kafka + ",SASL_PLAINTEXT://" + s.saslAddress
	s.node.Configure(map[string]string{
		"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
	})
	name := slices.Min(slices.Collect(maps.Keys(s.want.Users)))
	user, file := s.want.Users[name], filepath.Join(s.dir, "client.properties")
	properties := fmt.Appendf(nil, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=%s\n"+
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;\n",
		user.Mechanism, name, user.Password)
	if err := os.WriteFile(file, properties, 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.credentials = []string{"--command-config", file}
}

func (s *sample) unpack(prefix string) {
	s.t.Helper()
	if err := Unpack(filepath.Join("testdata", s.format+ArchiveSuffix), prefix, s.dir); err != nil {
		s.t.Fatalf("%v: docs/dev/RELEASING.md says how to add a release's archive", err)
	}
}

// dropJournaledAppends empties a partition's last segment, which was never synced, as a power cut may. SIGKILL
// has left the journaled appends in the segments too, where they would hide a journal that is not replayed.
func (s *sample) dropJournaledAppends() {
	s.t.Helper()
	segments := s.files(Killed, ".log")
	if err := os.Truncate(segments[len(segments)-1], 0); err != nil {
		s.t.Fatal(err)
	}
}

// checkUpgrade compares the contents once the feature level is raised. The node must then take further writes,
// and keep everything across a restart, when it reads the files that it has converted.
func (s *sample) checkUpgrade() {
	s.t.Helper()
	s.startAndRaiseLevel()
	s.repairSkippedMarker()
	s.compare()
	if s.want.Open != nil {
		s.commitOpenTransaction()
	}
	s.appendRecords()
	s.node.Stop()
	s.node.Start()
	s.awaitReady()
	s.compare()
}

// startAndRaiseLevel takes an operator's steps. It needs no client port before the level is raised.
func (s *sample) startAndRaiseLevel() {
	s.t.Helper()
	s.node.Start()
	s.eventually(func() error {
		out, err := fixture.RunCLI(s.t, "", append([]string{"cluster", "level", "--admin", s.node.Admin}, s.credentials...)...)
		if err != nil || !strings.Contains(out, fmt.Sprintf("at feature level %d\n", state.MaxLevel)) {
			return fmt.Errorf("cluster level: %s", out)
		}
		return nil
	})
	s.awaitReady()
}

func (s *sample) awaitReady() {
	s.t.Helper()
	s.eventually(func() error { return fixture.CheckReady(s.node) })
}

// eventually waits until check succeeds, and fails at once if the node exits.
func (s *sample) eventually(check func() error) {
	s.t.Helper()
	testtool.Eventually(s.t, harness.StartLimit, func() error {
		if !s.node.Alive() {
			s.t.Fatal("the node has exited")
		}
		return check()
	})
}

// commitOpenTransaction commits as the transaction's producer would, if it had outlived the node.
func (s *sample) commitOpenTransaction() {
	s.t.Helper()
	open := s.want.Open
	request := kmsg.NewPtrEndTxnRequest()
	request.TransactionalID, request.ProducerID, request.ProducerEpoch, request.Commit = open.ID, open.ProducerID, open.ProducerEpoch, true
	response, err := request.RequestWith(s.t.Context(), s.client())
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		s.t.Fatalf("committing the open transaction: %v", err)
	}
	for _, topic := range s.want.Topics {
		for _, records := range topic.Partitions {
			for i := range records {
				if records[i].Outcome == Open {
					records[i].Outcome = Committed
				}
			}
		}
	}
	s.want.Offsets[open.Group], s.want.Open = open.Offsets, nil
}

// appendRecords writes to every partition.
func (s *sample) appendRecords() {
	s.t.Helper()
	client := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(harness.StartLimit))
	for name, topic := range s.want.Topics {
		for partition := range topic.Partitions {
			if err := s.want.Produce(s.t.Context(), client, name, int32(partition), Plain); err != nil {
				s.t.Fatal(err)
			}
		}
	}
}

func (s *sample) client(options ...kgo.Opt) *kgo.Client {
	return harness.Client(s.t, []string{s.node.Kafka}, options...)
}
