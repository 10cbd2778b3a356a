package log

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Extent is the range of offsets in a log, with its leader epochs and segment files.
type Extent struct {
	Start, End id.Offset
	Epochs     []EpochStart
	Files      map[id.Offset]string // names, by base offset
}

// ReadExtent describes a log that is not open, and changes nothing. It reads only the newest segment, unless the
// epochs file is unusable.
func ReadExtent(fsys vfs.FS, dir string) (Extent, error) {
	l := unopened(fsys, dir)
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return Extent{}, err
	}
	cp, _, err := readCheckpoint(fsys, dir)
	err = errors.Join(err, l.compaction.load())
	if err != nil {
		return Extent{}, err
	}
	e := Extent{Files: segmentFiles(names)}
	bases := slices.Sorted(maps.Keys(e.Files))
	if len(bases) == 0 {
		return e, fmt.Errorf("%s contains no log segment", dir)
	}
	marked, _ := markedStart(names)
	e.Start = max(cp.start, marked, bases[0])
	if stored, err := readEpochs(fsys, dir); err == nil {
		bases = bases[len(bases)-1:]
		e.Epochs = cutEpochs(stored, bases[0])
	}
	for _, base := range bases {
		noteEpoch := func(_ id.Offset, _ int64, b record.Batch) error {
			if epochs, err := addEpoch(e.Epochs, EpochStart{b.LeaderEpoch(), b.BaseOffset()}); err == nil {
				e.Epochs = epochs
			}
			return nil
		}
		end, _, err := new(Inspection).segment(l, base, e.Files[base], noteEpoch)
		if err != nil {
			return e, err
		}
		e.End = max(end.next, e.Start)
	}
	e.Epochs = cutEpochsBelow(e.Epochs, e.Start)
	return e, nil
}
