package migrate

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

const segment = "00000000000000000000.log"

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func expectEqual[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func putFile(t *testing.T, content string, path ...string) {
	t.Helper()
	file := filepath.Join(path...)
	noError(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)))
}

func listDir(t *testing.T, path ...string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(path...))
	noError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func reopenHost(t *testing.T, dirs ...string) *Host {
	t.Helper()
	s, err := openSite(dirs)
	noError(t, err)
	return &Host{Site: s, Progress: func(string, int64, int64) {}}
}

// hostIn returns a broker with two log directories, which hold a-0 and b-0.
func hostIn(t *testing.T, p phase) *Host {
	h := reopenHost(t, t.TempDir(), t.TempDir())
	for i, d := range h.disks {
		putFile(t, "kafka", d.source, "ab"[i:i+1]+"-0", segment)
		putFile(t, "0\n0\n", d.source, recoveryPointFile)
		putFile(t, "broker.id=1001\n", d.source, metaFile)
		putFile(t, "barnabas", d.data(partitionsDir, "a-0", segment))
		noError(t, os.MkdirAll(d.work(), 0o700))
	}
	st, err := h.stamp()
	h.record.Disks, h.record.Release = 2, "1.1"
	noError(t, errors.Join(err, writeJSON(h.file(stampFile), st), h.enter(p)))
	return reopenHost(t, h.logDirs()...)
}

func guardError(h *Host) error {
	n := &Node{site: h.Site}
	defer n.Close()
	return n.excludeKafka()
}

func confirmed(string) error { return nil }

func TestNodeNoticesThatKafkaHasRun(t *testing.T) {
	h := hostIn(t, adopted)
	noError(t, guardError(h))
	noError(t, os.Chtimes(filepath.Join(h.disks[1].source, recoveryPointFile), time.Time{}, time.Now().Add(time.Hour)))
	expectError(t, guardError(h), "run that command again")

	noError(t, h.enter(started))
	noError(t, os.RemoveAll(filepath.Join(h.disks[0].source, "a-0")))
	noError(t, guardError(h)) // nothing was written
	putFile(t, "kafka and more", h.disks[1].source, "b-0", segment)
	expectError(t, guardError(h), "written to b-0")
}

func TestPhasesGuardTheData(t *testing.T) {
	for p, want := range map[phase][2]bool{ // may start, may import
		prepared: {false, true}, adopted: {true, true}, started: {true, false}, finished: {true, false},
		exported: {}, vacated: {}, restored: {}, rolledBack: {false, true},
	} {
		h := hostIn(t, p)
		if got := [2]bool{h.mayStart() == nil, h.invocation().mayImport() == nil}; got != want {
			t.Errorf("%s: got %v, want %v", p, got, want)
		}
	}
	h := hostIn(t, adopted)
	putFile(t, "", h.file(adoptionFile))
	expectError(t, h.invocation().mayImport(), "already adopted")
	h = hostIn(t, started)
	putFile(t, "", h.file(rollbackFile))
	expectError(t, h.mayStart(), "incomplete")
}

func TestChangedLogDirs(t *testing.T) {
	dirs := hostIn(t, adopted).logDirs()
	expectError(t, reopenHost(t, dirs[0]).mayStart(), "2 were adopted")
	expectError(t, reopenHost(t, dirs[0], t.TempDir()).mayStart(), "mount its disk")
	_, err := openSite([]string{dirs[1], dirs[0]})
	expectError(t, err, "list it first")
	expectEqual(t, reopenHost(t, t.TempDir(), dirs[1], t.TempDir()).homes(), []string{"__barnabas-0", "__barnabas-1", "__barnabas-2"})
}

func TestFileOverridesDerivedSettings(t *testing.T) {
	h := hostIn(t, started)
	h.record.Derived = map[string]string{"node.id": "1001", "cluster.port": "1", "zookeeper.listener": ":2", "zookeeper.set.acl": "true"}
	values := map[string]string{"broker.id": "-1", "cluster.port": "3", "zookeeper.port": "4"}
	_, err := h.Configure(values)
	noError(t, err)
	want := maps.Clone(values)
	maps.Copy(want, map[string]string{"node.id": "1001", "cluster.port": "3", "zookeeper.set.acl": "true", "min.insync.replicas": "1",
		"log.dirs": h.disks[0].data() + "," + h.disks[1].data()})
	delete(want, "broker.id")
	delete(want, "zookeeper.listener")
	expectEqual(t, values, want)
}

func TestInterruptedSwapContinues(t *testing.T) {
	h := hostIn(t, exported)
	first, second := h.disks[0], h.disks[1]
	noError(t, os.Mkdir(filepath.Join(first.source, swapGuard), 0o755))
	putFile(t, "", first.work(exportDir, "a-0", "exported.log"))
	// Each attempt fails at the second disk, after it has changed the first.
	putFile(t, "", second.work(retiredDir))
	expectError(t, h.newRollback().files.swap(), retiredDir)
	noError(t, os.Remove(second.work(retiredDir)))
	expectError(t, reopenHost(t, h.logDirs()...).newRollback().files.swap(), exportDir)
	putFile(t, "", second.work(exportDir, "new-0", "exported.log"))

	h = reopenHost(t, h.logDirs()...)
	noError(t, errors.Join(h.newRollback().files.swap(), h.newRollback().files.retire()))
	expectEqual(t, listDir(t, first.source), []string{"__barnabas-0", "a-0", metaFile})
	expectEqual(t, listDir(t, first.source, "a-0"), []string{"exported.log"})
	expectEqual(t, listDir(t, second.source), []string{"__barnabas-1", metaFile, "new-0"})
	expectEqual(t, listDir(t, first.work(retiredDir, "0", "kafka", "a-0")), []string{segment})
	expectEqual(t, listDir(t, second.work(retiredDir, "0")), []string{"data", "kafka"})

	_, err := h.Finish(t.Context(), confirmed)
	noError(t, err)
	expectEqual(t, listDir(t, first.source), []string{lockFile, "a-0", metaFile})
}

func TestFinishDeletesOnlyKafkasFiles(t *testing.T) {
	h := hostIn(t, started)
	d := h.disks[0]
	putFile(t, "", d.source, "notes-1")
	putFile(t, "", d.source, "lost+found", "x")
	putFile(t, "", d.source, "gone-0.5f3a-delete", segment)
	_, err := h.Finish(t.Context(), confirmed)
	expectError(t, err, "has not served")
	putFile(t, "cluster.id=c\n", d.data(metaFile))
	_, err = h.Finish(t.Context(), func(string) error { return errors.New("declined") })
	expectError(t, err, "declined")
	expectEqual(t, listDir(t, d.source, "a-0"), []string{segment})
	for range 2 {
		_, err = h.Finish(t.Context(), confirmed)
		noError(t, err)
	}
	expectEqual(t, listDir(t, d.source), []string{lockFile, "__barnabas-0", "barnabas_has_replaced_kafka", "lost+found", "notes-1"})
	expectEqual(t, listDir(t, d.data(partitionsDir)), []string{"a-0"})
	noError(t, guardError(h))
	_, err = h.Discard(confirmed)
	expectError(t, err, "is finished")
}

func TestUnidentifiedFilesStayInPlace(t *testing.T) {
	for _, p := range []phase{started, exported} {
		h := hostIn(t, p)
		d := h.disks[0]
		putFile(t, "only copy", d.source, "unassigned-0", segment)
		st, err := h.stampOf(inspectionOf(kafkameta.Partition{Replicas: []id.BrokerID{0}}).cluster)
		noError(t, errors.Join(err, writeJSON(h.file(stampFile), st)))
		foreign := []string{"unassigned-0/" + segment, "copy-1/" + segment, "backup-2024/dump.sql", "a-0/notes.log", "my-offset-checkpoint"}
		for _, name := range foreign {
			putFile(t, "only copy", d.source, name)
		}
		noError(t, h.invocation().requireKafkaIdle())
		if p == started {
			putFile(t, "cluster.id=c\n", d.data(metaFile))
		} else {
			_, err = h.newRollback().files.staying(st, map[string]disk{"unassigned-0": h.disks[1]})
			expectError(t, err, "unassigned-0 out of log.dirs")
			putFile(t, "", d.work(exportDir, "a-0", "exported.log"))
			noError(t, errors.Join(os.Mkdir(h.disks[1].work(exportDir), 0o700), h.newRollback().files.swap(), h.newRollback().files.retire()))
			foreign = append(foreign, "a-0/exported.log")
		}
		_, err = h.Finish(t.Context(), confirmed)
		noError(t, err)
		for _, name := range foreign {
			if !exists(filepath.Join(d.source, name)) {
				t.Errorf("%s: %s is gone", p, name)
			}
		}
		expectEqual(t, exists(filepath.Join(d.source, "a-0", segment)), false)
	}
}

func TestRollbackRefusesAfterKafkaHasRun(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "0\n0\n", h.disks[0].source, highWatermarkFile)
	_, err := h.Rollback(t.Context())
	expectError(t, err, "may have changed topics")
	putFile(t, "records", h.disks[0].source, "new-0", segment)
	_, err = h.Rollback(t.Context())
	expectError(t, err, "has written to new-0")
	expectError(t, h.invocation().mayImport(), "--discard")
}

func TestLogDirsTakePrecedenceOverDataDir(t *testing.T) {
	logs, data := t.TempDir(), t.TempDir()
	for logDirs, want := range map[string]string{logs + ",": logs, "": data} {
		settings := map[string]string{"log.dirs": logDirs, "datadir": data}
		s, err := Locate(func(key string) string { return settings[key] })
		noError(t, err)
		expectEqual(t, len(s.disks), 1)
		expectEqual(t, s.disks[0].source, want)
		expectEqual(t, s.ZooKeeperOnly, want == data)
	}
}

func TestZooKeeperHostMayBeAdoptedAgainUntilItRegisters(t *testing.T) {
	h, _ := zooKeeperHost(t, false)
	expectError(t, h.invocation().mayImport(), "already adopted")
	noError(t, os.Remove(h.disks[0].data(metaFile)))
	noError(t, h.invocation().mayImport())
}

func TestImportOfARolledBackHostIsNotRehearsed(t *testing.T) {
	h := hostIn(t, rolledBack)
	h.record.Imported = true
	expectError(t, h.invocation().requirePrepared(), "no complete import")
}

func TestExceededQuotaReleasesTheImport(t *testing.T) {
	h := hostIn(t, prepared)
	putFile(t, "", h.file(importDir), "a-0", segment)
	expectError(t, h.newImporter().releaseIfFull(syscall.EDQUOT), "the import was deleted")
	expectEqual(t, exists(h.file(importDir)), false)
}

func TestNodeGetsANewIdentityOnlyIfTheLostBrokersChange(t *testing.T) {
	h := hostIn(t, adopted)
	for _, without := range [][]id.BrokerID{nil, {2}} {
		putFile(t, "directory.id=d\n", h.disks[1].data(metaFile))
		noError(t, h.newImporter().storePlan(plan{Without: without}))
		expectEqual(t, exists(h.disks[1].data(metaFile)), without == nil)
	}
}
