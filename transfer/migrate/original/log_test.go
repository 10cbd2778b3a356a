package original

import (
	"archive/zip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// recorded unpacks log directories that four Kafka releases wrote.
func recorded(t *testing.T) string {
	archive, err := zip.OpenReader("../../kafkalog/testdata/kafka-logs.zip")
	check(t, err)
	root := t.TempDir()
	check(t, errors.Join(os.CopyFS(root, archive), archive.Close()))
	return root
}

// count returns the number of records with each outcome, and of markers.
func count(t *testing.T, release, name string, corrupt ...string) (records [3]int, markers int, err error) {
	paths, err := filepath.Glob(filepath.Join(release, "disk*"))
	check(t, err)
	dirs, err := OpenDirs(paths)
	check(t, err)
	l, err := dirs.Log(name, corrupt)
	check(t, err)
	bounds, err := l.Bounds(t.Context())
	for r, err := range l.Read(t.Context(), bounds.Start, bounds.End) {
		if err != nil {
			return records, markers, err
		} else if r.Control {
			markers++
		} else {
			records[r.Outcome]++
		}
	}
	return records, markers, err
}

func TestReadsWhatKafkaServed(t *testing.T) {
	root := recorded(t)
	consumed, err := os.ReadFile("../../kafkalog/testdata/consumed.txt")
	check(t, err)
	for line := range strings.Lines(string(consumed)) {
		f := strings.Fields(line)
		n, markers, err := count(t, filepath.Join(root, f[0]), f[1])
		if err != nil || fmt.Sprint(n[0]+n[1]+n[2]) != f[2] || f[1] == "pending-0" && (n != [3]int{30, 30, 30} || markers != 2) {
			t.Errorf("%s: read %v records and %d markers: %v", f[:3], n, markers, err)
		}
	}
}

func TestInvalidBytes(t *testing.T) {
	release := filepath.Join(recorded(t), "0.8.2.2")
	files, err := filepath.Glob(filepath.Join(release, "disk0", "codecs-0", "*.log"))
	check(t, err)
	change := func(file string, edit func([]byte) []byte) {
		data, err := os.ReadFile(file)
		check(t, errors.Join(err, os.WriteFile(file, edit(data), 0o600)))
	}
	change(files[len(files)-1], func(b []byte) []byte { return append(b, "an incomplete write"...) })
	if n, _, err := count(t, release, "codecs-0"); err != nil || n[compare.Committed] != 195 {
		t.Errorf("after a torn write: %v, %v", n, err)
	}
	change(files[0], func(b []byte) []byte { b[40]++; return b })
	if _, _, err := count(t, release, "codecs-0"); !errors.Is(err, errCorrupt) {
		t.Errorf("a corrupt message gave %v", err)
	}
	if n, _, err := count(t, release, "codecs-0", "codecs-0/"+filepath.Base(files[0])); err != nil || n[compare.Committed] != 194 {
		t.Errorf("without the corrupt message: %v, %v", n, err)
	}
}

func TestDamagedWrappersAreGivenUpWholeAndKeepTheirOffsets(t *testing.T) {
	const segment = "a-0/00000000000000000000.log"
	for _, checkpoint := range []string{"replication-offset-checkpoint", "recovery-point-offset-checkpoint"} {
		dir := t.TempDir()
		data := slices.Concat(messageset.Damaged(0, 0), messageset.Message(2, 0, 0, nil), messageset.Damaged(3, 0))
		check(t, os.CopyFS(dir, fstest.MapFS{segment: {Data: data}, checkpoint: {Data: []byte("0\n1\na 0 5\n")}}))
		dirs, err := OpenDirs([]string{dir})
		check(t, err)
		l, err := dirs.Log("a-0", []string{segment})
		check(t, err)
		bounds, err := l.Bounds(t.Context())
		check(t, err)
		var offsets []int64
		for r, err := range l.Read(t.Context(), bounds.Start, bounds.End) {
			check(t, err)
			offsets = append(offsets, r.Offset)
		}
		if bounds.End != 5 || !slices.Equal(offsets, []int64{2}) {
			t.Errorf("with %s, the log ends at %d and has the offsets %v", checkpoint, bounds.End, offsets)
		}
	}
}
