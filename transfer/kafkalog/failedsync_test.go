package kafkalog

import (
	"errors"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestNothingIsReusedAfterFailedSync(t *testing.T) {
	target, err := openTarget(Dir{Target: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	target.setState(id.TopicPartition{Topic: "t"}, replicaState{Segments: []segmentState{{Base: 1}}})
	if err := errors.Join(target.commit(), target.fs.Close()); err != nil {
		t.Fatal(err)
	}
	broken := vfs.WithFaults(vfs.OS(), func(vfs.Op) error { return syscall.EIO })
	target.fs, err = vfs.DeferSyncs(broken, target.Target)
	if err != nil {
		t.Fatal(err)
	}
	defer target.fs.Close()
	if err := errors.Join(target.fs.SyncDir(target.Target), target.commit()); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the commit returned %v", err)
	}
	if m, err := readManifest(target.Target); err != nil || len(m) > 0 {
		t.Errorf("the next run would reuse %v, %v", m, err)
	}
}
