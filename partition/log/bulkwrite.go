package log

import "github.com/barnabas-mq/barnabas/internal/base/vfs"

// bulkSyncBytes bounds what a sync of a rewritten or copied segment has to write. The syncs of
// producers queue behind it, and a whole segment would hold them up for seconds.
const bulkSyncBytes = 2 << 20

// writeBulk appends to a large file that is written once, and syncs it at every bulkSyncBytes.
func writeBulk(f vfs.File, data []byte, at int64) error {
	if _, err := f.WriteAt(data, at); err != nil {
		return err
	}
	if end := at + int64(len(data)); end/bulkSyncBytes > at/bulkSyncBytes {
		return f.Sync()
	}
	return nil
}

// bulkFile is writeBulk as an io.WriterAt.
type bulkFile struct{ file vfs.File }

func (f bulkFile) WriteAt(data []byte, at int64) (int, error) {
	if err := writeBulk(f.file, data, at); err != nil {
		return 0, err
	}
	return len(data), nil
}
