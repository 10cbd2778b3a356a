package log

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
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
func ReadExtent(fsys vfs.FS, dir string) (Extent, error) { return Cursor{}.ReadExtent(fsys, dir) }

// ReadExtent is the function of that name, but does not read the cursor's segment again up to its position.
func (c Cursor) ReadExtent(fsys vfs.FS, dir string) (Extent, error) {
	in := newInspector(fsys, dir)
	o, err := in.outline()
	if err != nil {
		return Extent{}, err
	}
	e := Extent{Start: o.Start, Files: o.Files}
	bases := slices.Sorted(maps.Keys(e.Files))
	// The file has the epochs of the sealed segments, but may lack those that begin in the newest.
	if stored, err := readEpochs(fsys, dir); err == nil {
		bases = bases[len(bases)-1:]
		e.Epochs = cutEpochs(stored, bases[0])
	}
	noteEpoch := func(start EpochStart) {
		if epochs, err := addEpoch(e.Epochs, start); err == nil {
			e.Epochs = epochs
		}
	}
	noteBatch := func(_ id.Offset, _ int64, b record.Batch) error {
		noteEpoch(EpochStart{b.LeaderEpoch(), b.BaseOffset()})
		return nil
	}
	for _, base := range bases {
		from := c.startIn(base)
		if from.position > 0 {
			for _, start := range c.Epochs {
				noteEpoch(start)
			}
		}
		end, _, err := new(Inspection).segment(in, base, e.Files[base], from, noteBatch)
		if err != nil {
			return e, err
		}
		e.End = max(end.next, e.Start)
	}
	e.Epochs = cutEpochsBelow(e.Epochs, e.Start)
	return e, nil
}
