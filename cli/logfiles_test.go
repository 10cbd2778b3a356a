package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// `log verify` and `log dump` read a stopped broker's segments, and refuse those of a running one.
func TestLogFiles(t *testing.T) {
	data := t.TempDir()
	dir := filepath.Join(data, "partitions", "t-0")
	l, _, err := log.Open(vfs.OS(), dir, log.Config{SegmentBytes: 300}, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 9 {
		b, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: 1000, Key: []byte("k"), Value: fmt.Appendf(nil, "value %d", i)}})
		if err == nil {
			_, err = l.AppendAsLeader(b, 0, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	for _, left := range []string{"t-1.id-future", "t-2.id-delete"} { // left behind by a crash
		half := filepath.Join(data, "partitions", left)
		if err := errors.Join(os.Mkdir(half, 0o755), os.WriteFile(filepath.Join(half, "00000000000000000000.log"), nil, 0o644),
			os.WriteFile(filepath.Join(half, "00000000000000000005.log"), nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{data, dir} {
		if r := run(t, "", "log", "verify", path); r.failure != nil || !strings.Contains(r.out, "offsets 0 to 9") || !strings.Contains(r.out, "intact") {
			t.Errorf("verify %s: %+v", path, r)
		}
	}
	if r := run(t, "", "log", "dump", dir, "--records", "--offset", "3", "--count", "2"); r.failure != nil || strings.Count(r.out, "\n") != 2 || !strings.HasPrefix(r.out, `3  1970-01-01T00:00:01.000Z  "k"  "value 3"`) {
		t.Errorf("dump: %+v", r)
	}
	if r := run(t, "", "log", "dump", data); r.failure != nil || strings.Count(r.out, "\n") != 9 {
		t.Errorf("dump of batches: %+v", r)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	newest := segments[len(segments)-1]
	intact, err := os.ReadFile(newest)
	if err != nil {
		t.Fatal(err)
	}
	corrupt := slices.Clone(intact)
	corrupt[len(corrupt)-3] ^= 1
	if err := os.WriteFile(newest, corrupt, 0o640); err != nil {
		t.Fatal(err)
	}
	if r := run(t, "", "log", "verify", data); r.failure == nil || !strings.Contains(r.out, "CORRUPT") {
		t.Errorf("verify of a cleanly closed log with a corrupt last batch: %+v", r)
	}
	if r := run(t, "", "log", "dump", dir); r.failure == nil || strings.Count(r.out, "\n") != 8 {
		t.Errorf("dump of the same: %+v", r)
	}
	if err := os.WriteFile(newest, intact, 0o640); err != nil {
		t.Fatal(err)
	}
	l, _, err = log.Open(vfs.OS(), dir, log.Config{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	h := record.PlainHeader()
	h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = 7, 0, 0, true
	b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Timestamp: 1000}})
	if err == nil {
		_, err = l.AppendAsLeader(b, 0, 0)
	}
	if err == nil {
		_, err = l.AppendMarker(log.Marker{ProducerID: 7, Commit: true, CoordinatorEpoch: 4, Timestamp: 2000}, 0, 0)
	}
	err = errors.Join(err, l.Close())
	if err != nil {
		t.Fatal(err)
	}
	if r := run(t, "", "log", "dump", dir, "--offset", "9"); !strings.Contains(r.out, "producer 7/0 sequence 0  transactional  none") ||
		!strings.Contains(r.out, "producer 7/0 sequence -1  commit marker of coordinator epoch 4  none") {
		t.Errorf("dump of a transaction: %+v", r)
	}
	if r := run(t, "", "log", "dump", dir, "--records", "--offset", "10"); r.out != "10  1970-01-01T00:00:02.000Z  producer 7: commit marker of coordinator epoch 4\n" {
		t.Errorf("dump of a marker: %+v", r)
	}
	for _, c := range []struct{ want, flag string }{
		{
			`{"firstOffset":10,"lastOffset":10,"records":1,"leaderEpoch":0,"producerId":7,"producerEpoch":0,"sequence":-1,"transactional":true,"marker":"commit","compression":"none","timestamp":2000,`,
			"--records=false",
		},
		{`{"offset":10,"timestamp":2000,"key":null,"value":null,"marker":"commit","producerId":7}`, "--records"},
	} {
		if r := run(t, "", "log", "dump", dir, "--offset", "9", "-o", "json", c.flag); strings.Count(r.out, "\n") != 2 || !strings.Contains(r.out, "\n"+c.want) {
			t.Errorf("dump %s: %+v", c.flag, r)
		}
	}
	if r := run(t, "", "log", "dump", dir, "--count", "1", "-o", "json", "--records"); r.out != `{"offset":0,"timestamp":1000,"key":"k","value":"value 0","producerId":-1}`+"\n" {
		t.Errorf("dump of a record: %+v", r)
	}
	first := filepath.Join(dir, "00000000000000000000.log")
	bytes, err := os.ReadFile(first)
	if err != nil {
		t.Fatal(err)
	}
	bytes[len(bytes)-3] ^= 1
	if err := os.WriteFile(first, bytes, 0o640); err != nil {
		t.Fatal(err)
	}
	if r := run(t, "", "log", "verify", data); r.failure == nil || !strings.Contains(r.out, "CORRUPT") {
		t.Errorf("verify of a corrupt log: %+v", r)
	}
	lock, err := vfs.OS().Lock(filepath.Join(data, ".lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	for _, path := range []string{data, dir} {
		if r := run(t, "", "log", "verify", path); r.failure == nil || !strings.Contains(r.failure.Error(), "stop it first") {
			t.Errorf("verify of %s while it is used: %+v", path, r)
		}
	}
	for _, unused := range []string{dir + ".epoch-1-stray", log.KeptPath(dir, "id")} {
		if err := os.CopyFS(unused, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		if r := run(t, "", "log", "verify", unused); !strings.Contains(r.out, "offsets 0 to") {
			t.Errorf("verify of %s beside a running broker: %+v", unused, r)
		}
	}
	if r := run(t, "", "log", "verify", t.TempDir()); r.failure == nil {
		t.Errorf("verify of an empty directory: %+v", r)
	}
}

func TestOfflineCommandsUseAMigratedNodesData(t *testing.T) {
	const segment = "00000000000000000000.log"
	logs := t.TempDir()
	data := filepath.Join(logs, "__barnabas-0", "data")
	stale, live := filepath.Join(logs, "t-0"), filepath.Join(data, "partitions", "t-0")
	for _, file := range []string{filepath.Join(stale, segment), filepath.Join(live, segment), filepath.Join(data, ".lock")} {
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, nil, 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want string, args ...string) {
		t.Helper()
		r := run(t, "", args...)
		if r.failure != nil || !strings.Contains(r.out, want) {
			t.Errorf("%v: got %+v, want %s", args, r, want)
		}
	}
	expect(live, "log", "verify", logs)
	expect(live, "log", "verify", stale)
	expect(stale, "log", "verify", stale, "--kafka-files")
	expect("partitions", "data", "list", logs)
	expect(filepath.Join(data, "set-aside"), "data", "set-aside", logs)
}
