package log

import (
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// checkpointFile tells Open where the log starts and what it need not scan. recoveryState writes it.
const checkpointFile = "barnabas.checkpoint"

// checkpoint is the content of barnabas.checkpoint.
type checkpoint struct {
	start    id.Offset // log start
	recovery id.Offset // segments that end at or below it are durable, with their indexes
	// clean says that Close wrote all indexes when the active segment was activeBase with activeSize bytes. If the
	// file is longer now, it was written to since.
	clean      bool
	activeBase id.Offset
	activeSize int64
	// epochs is the checksum of the epoch file, which has none of its own, or 0 if unknown.
	epochs uint32
}

const (
	checkpointFormat = "barnabas 1\nstart %d\nrecovery %d\nclean %t %d %d\n"
	checkpointEpochs = "epochs %08x\n" // earlier builds do not read it
)

// checkpointAt is the checkpoint of a log whose records and epochs are all durable.
func checkpointAt(v *version) checkpoint {
	return checkpoint{start: v.start, recovery: v.end, epochs: sumOfEpochs(v.epochs)}
}

// cleanCheckpointAt is checkpointAt for a log whose active segment has current index files too.
func cleanCheckpointAt(v *version) checkpoint {
	c := checkpointAt(v)
	c.clean = true
	c.activeBase = v.active.base
	c.activeSize = v.active.size
	return c
}

func (c checkpoint) encode() []byte {
	body := fmt.Sprintf(checkpointFormat, c.start, c.recovery, c.clean, c.activeBase, c.activeSize)
	if c.epochs != 0 {
		body += fmt.Sprintf(checkpointEpochs, c.epochs)
	}
	return fmt.Appendf([]byte(body), "crc %08x\n", crc32.ChecksumIEEE([]byte(body)))
}

// readCheckpoint returns ok == false if the file is missing or corrupt.
func readCheckpoint(fsys vfs.FS, dir string) (c checkpoint, ok bool, err error) {
	data, err := readChecked(fsys, filepath.Join(dir, checkpointFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return c, false, nil
	}
	if err != nil {
		return c, false, err
	}
	text := string(data)
	i := strings.LastIndex(text, "crc ")
	if i < 0 || text[i:] != fmt.Sprintf("crc %08x\n", crc32.ChecksumIEEE(data[:i])) {
		return c, false, nil
	}
	_, err = fmt.Sscanf(text[:i], checkpointFormat, &c.start, &c.recovery, &c.clean, &c.activeBase, &c.activeSize)
	if err != nil {
		return c, false, nil
	}
	if at := strings.Index(text[:i], "epochs "); at >= 0 {
		_, err = fmt.Sscanf(text[at:i], checkpointEpochs, &c.epochs)
	}
	return c, err == nil, nil
}

// rebuildableEpochsSum is checkpoint.epochs for an epoch file that may fail to be written. A mismatch
// makes Open rebuild the epochs from the batches, so a log without batches gets no checksum.
func (v *version) rebuildableEpochsSum() uint32 {
	if v.start == v.end {
		return 0
	}
	return sumOfEpochs(v.epochs)
}
