package log

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestBulkWriteSyncsWhenItReachesAMultipleOfItsLimit(t *testing.T) {
	f := newFixture(t)
	file, err := f.disk.Create(logDir + "/bulk")
	must(t, err)
	f.disk.fail(vfs.OpSync, "bulk", syscall.EIO)
	for at, want := range map[int64]error{
		bulkSyncBytes - 3: nil, bulkSyncBytes - 2: syscall.EIO, bulkSyncBytes - 1: syscall.EIO, bulkSyncBytes: nil,
	} {
		_, err := bulkFile{file}.WriteAt([]byte("ab"), at)
		wantEqual(t, fmt.Sprint("result of the write at ", at), errors.Is(err, want), true)
	}
}
