package log

import (
	"bytes"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestShortTopicIDIsNoTopicID(t *testing.T) {
	f := newFixture(t)
	f.overwrite(logDir+"/"+metadataFile, []byte("version: 0\ntopic_id: AAAA\n"))
	_, err := ReadMetadata(f.disk, logDir)
	wantError(t, err, ErrNoTopicID)
}

func TestOnlyALogThatNeverHadARecordIsNew(t *testing.T) {
	emptied := newFixture(t, 1)
	must(t, emptied.Retention().SetLogStart(1, now))
	for name, c := range map[string]struct {
		disk vfs.FS
		want bool
	}{
		"no directory":    {newTestDisk(), true},
		"never written":   {newFixture(t).disk, true},
		"one record":      {newFixture(t, 1).disk, false},
		"records deleted": {emptied.disk, false},
	} {
		got, err := IsNew(c.disk, logDir)
		must(t, err)
		wantEqual(t, name, got, c.want)
	}
}

func TestChangedCheckpointFileIsIgnored(t *testing.T) {
	f := newFixture(t, 3, 0)
	f.overwrite(checkpointPath, bytes.Replace(f.content(checkpointPath), []byte("start 0"), []byte("start 2"), 1))
	f.reopen(Config{})
	wantEqual(t, "log start", f.LogStart(), 0)
}

func TestOtherFilesDoNotMakeALogUsed(t *testing.T) {
	f := newFixture(t)
	must(t, WriteMetadata(f.disk, logDir, id.TopicID{1}))
	isNew, err := IsNew(f.disk, logDir)
	must(t, err)
	wantEqual(t, "new", isNew, true)
	for _, kind := range []vfs.OpKind{vfs.OpReadDir, vfs.OpStat} {
		f.disk.fail(kind, "", syscall.EIO)
		wantError(t, errorOf(IsNew(f.disk, logDir)), syscall.EIO)
	}
}

func TestCorruptTopicIDIsNotTakenForAnotherTopic(t *testing.T) {
	f := newFixture(t)
	f.overwrite(logDir+"/"+metadataFile, []byte("corrupt"))
	wantError(t, checkTopic(f.disk, logDir, id.TopicID{1}), ErrNoTopicID)
}
