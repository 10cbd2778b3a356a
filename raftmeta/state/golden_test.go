package state

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// testdata/README.md describes the golden files, and when they may change.
var updateGolden = flag.Bool("update-golden", false, "rewrite the transcripts of the golden tests that run")

// Nodes on different builds apply the same log, so every build must give the recorded results,
// changes, state hashes and snapshots.
func TestGoldenLogs(t *testing.T) {
	logs, _ := filepath.Glob("testdata/*.jsonl.gz")
	if len(logs) == 0 {
		t.Fatal("testdata has no logs")
	}
	for _, file := range logs {
		name := strings.TrimSuffix(filepath.Base(file), ".jsonl.gz")
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			for n, history := range readHistories(t, file) {
				s := New()
				s.TrackHash()
				for _, e := range history {
					applied := s.Apply(e.Index, e.Term, e.data)
					fmt.Fprintf(&out, "history %d entry %d: hash %016x acls %d", n, e.Index, s.Hash(), applied.View.ACLs())
					transcribeEntry(t, &out, applied)
				}
				transcribeSnapshots(t, &out, s)
			}
			compareGolden(t, name, out.Bytes())
		})
	}
}

func TestGoldenLogsCoverEveryCommandAndTable(t *testing.T) {
	succeeded, filled := map[string]bool{}, map[byte]bool{}
	var logs []string
	for level := Release05Level; level <= newestLevel; level++ {
		files, _ := filepath.Glob(fmt.Sprintf("testdata/level%d*.jsonl.gz", level))
		logs = append(logs, files...)
	}
	var histories [][]goldenEntry
	for _, file := range logs {
		histories = append(histories, readHistories(t, file)...)
	}
	for _, history := range histories {
		s := New()
		for _, e := range history {
			for i, settled := range s.Apply(e.Index, e.Term, e.data).Settled {
				kind := string(kindOf(e.commands[i]))
				if alwaysRefused := kind == "await_offsets"; alwaysRefused || settled.Result.Code == pb.Code_OK {
					succeeded[kind] = true
				}
			}
		}
		for _, table := range s.written {
			filled[table.id] = filled[table.id] || table.size() > 0
		}
	}
	for kind := range kinds {
		if !succeeded[string(kind)] {
			t.Errorf("no %s command succeeds: add a history (see testdata/README.md)", kind)
		}
	}
	for table, hasRows := range filled {
		if !hasRows {
			t.Errorf("table %d is empty at the end of every history: add one (see testdata/README.md)", table)
		}
	}
}

// An Importer writes rows without commands.
func TestGoldenImport(t *testing.T) {
	im := NewImporter(ImportHeader{ClusterID: "imported", SourceZXID: 500, Term: 3, ControllerEpoch: 7, NextProducerID: 2000, WallMs: 1000})
	topic, one := id.TopicID{1}, []id.BrokerID{1}
	stat := Stat{Czxid: 5, Mzxid: 6, Pzxid: 7, Ctime: 8, Mtime: 9, Version: 2, Creates: 4}
	im.AddBroker(Broker{ID: 1, Rack: "r"})
	im.AddBroker(Broker{ID: 2})
	requireNoError(t, im.AddTopic("t", topic, []Partition{{Replicas: []id.BrokerID{1, 2}, ISR: one, LeaderEpoch: 4}, {Replicas: one, ISR: one}}))
	requireNoError(t, im.AddConfig("topics", "t", map[string]string{"retention.ms": "5", "segment.ms": "6"}))
	for _, path := range []string{"/app", "/consumers", "/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/t", "/consumers/g/offsets/t/0"} {
		z := Znode{Data: []byte("12"), Stat: stat, ACL: []ACL{{Perms: 1, Scheme: "ip", ID: "127.0.0.1"}}}
		requireNoError(t, im.AddZnode(path, z, path == "/app", 0))
	}
	im.AddGroup(Group{Name: "g", Generation: 3, State: GroupStable, Members: []*Member{{ID: "m"}}})
	offset := GroupOffset{"g", "t", Offset{Partition: 1, Offset: 40, Origin: FromKafka, Mtime: 77}}
	im.AddOffset(offset)
	written := PartitionSet{{TopicID: topic, Partitions: []int32{0}}}
	im.AddTransaction(Transaction{ID: "open", Producer: ProducerEpoch{1, 2}, Phase: Ongoing, Partitions: written}, []GroupOffset{offset})
	im.AddTransaction(Transaction{ID: "ended", Producer: ProducerEpoch{2, 32767}, Phase: Committed, Partitions: written}, nil)
	var out bytes.Buffer
	transcribeSnapshots(t, &out, im.Finish())
	compareGolden(t, "import", out.Bytes())
}

// goldenEntry is one line of a log.
type goldenEntry struct {
	Index id.Index
	Term  id.Term
	Entry json.RawMessage

	data     []byte // Entry as Apply takes it
	commands []*pb.Command
}

// readHistories splits a log into the histories of its clusters, each of which begins at index 1.
func readHistories(t *testing.T, file string) (histories [][]goldenEntry) {
	for line := range bytes.Lines(readGzip(t, file)) {
		var e goldenEntry
		var entry pb.Entry
		requireNoError(t, json.Unmarshal(line, &e))
		requireNoError(t, protojson.Unmarshal(e.Entry, &entry))
		data, err := proto.Marshal(&entry)
		requireNoError(t, err)
		e.data, e.commands = data, entry.Commands
		if e.Index == 1 {
			histories = append(histories, nil)
		}
		histories[len(histories)-1] = append(histories[len(histories)-1], e)
	}
	return histories
}

func transcribeEntry(t *testing.T, out io.Writer, applied Applied) {
	for _, settled := range applied.Settled {
		result, err := json.Marshal(settled.Result) // the output of protojson is deliberately unstable
		requireNoError(t, err)
		fmt.Fprintf(out, " result %s", result)
	}
	for _, c := range applied.Changes {
		for n := range c.Following + 1 {
			fmt.Fprintf(out, " change %v", []any{c.Kind, c.ZXID, c.Path, c.Type, c.Name, c.Group, c.Topic, c.TopicID,
				c.Partition + n, c.Broker, c.Session, c.Expired})
		}
	}
	fmt.Fprintln(out)
}

// transcribeSnapshots records the snapshot of s, and digests of what backups and recoveries make of it.
func transcribeSnapshots(t *testing.T, out io.Writer, s *State) {
	snapshot := snapshotBytes(t, s)
	fmt.Fprintf(out, "snapshot %x\n", snapshot.Bytes())
	s, err := Restore(snapshot, true)
	requireNoError(t, err)
	fmt.Fprintf(out, "restored %016x\n", s.Hash())
	fmt.Fprintf(out, "backup %x\n", sha256.Sum256(s.View().BackupSnapshot()))
	s.RemoveMirrorCredentials()
	s.Outdated()
	s.Resume(0, 0, time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))
	fmt.Fprintf(out, "resumed %016x %x\n", s.Hash(), sha256.Sum256(snapshotBytes(t, s).Bytes()))
}

func compareGolden(t *testing.T, name string, transcript []byte) {
	file := "testdata/" + name + ".golden.gz"
	if *updateGolden {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write(transcript)
		requireNoError(t, err)
		requireNoError(t, w.Close())
		requireNoError(t, os.WriteFile(file, packed.Bytes(), 0o644))
	}
	got, want := strings.Split(string(transcript), "\n"), strings.Split(string(readGzip(t, file)), "\n")
	for i := range min(len(got), len(want)) { // only the last line is empty, so a prefix differs too
		if got[i] != want[i] {
			t.Fatalf("line %d of %s differs (see testdata/README.md):\n got %.2000s\nwant %.2000s", i+1, file, got[i], want[i])
		}
	}
}

func readGzip(t *testing.T, file string) []byte {
	packed, err := os.ReadFile(file)
	requireNoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(packed))
	requireNoError(t, err)
	data, err := io.ReadAll(r)
	requireNoError(t, err)
	return data
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
