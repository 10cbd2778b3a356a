package log

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLegacySegmentsAreRefusedUnchanged(t *testing.T) {
	sealed := func(message []byte) []byte {
		binary.BigEndian.PutUint32(message[8:], uint32(len(message)-12))
		binary.BigEndian.PutUint32(message[12:], crc32.ChecksumIEEE(message[16:]))
		return message
	}
	v0 := sealed(new(kmsg.MessageV0).AppendTo(nil))
	v1 := sealed((&kmsg.MessageV1{Offset: 1, Magic: 1, Value: make([]byte, 100_000)}).AppendTo(nil))
	v2, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Value: []byte("v")}})
	must(t, err)
	flipped := slices.Clone(v2)
	flipped[16] = 0
	for name, it := range map[string]struct {
		segments [][]byte
		want     error
	}{
		"v0":                      {[][]byte{v0}, ErrLegacyFormat},
		"v1":                      {[][]byte{v1}, ErrLegacyFormat},
		"v1 after v2":             {[][]byte{slices.Concat(v2, v1)}, ErrLegacyFormat},
		"v0 in a sealed segment":  {[][]byte{v0, nil}, ErrLegacyFormat},
		"v2 with a corrupt magic": {[][]byte{flipped}, nil},
		"zeros after a crash":     {[][]byte{make([]byte, 100)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := vfs.NewMem(nil)
			must(t, vfs.EnsureDir(fsys, "t-0"))
			for base, data := range it.segments {
				must(t, vfs.WriteFileAtomic(fsys, segmentPath("t-0", id.Offset(base), logSuffix), data))
			}
			files := func() map[string]string {
				names, err := fsys.ReadDir("t-0")
				must(t, err)
				all := map[string]string{}
				for _, name := range names {
					data, err := vfs.ReadFile(fsys, "t-0/"+name)
					must(t, err)
					all[name] = string(data)
				}
				return all
			}
			before := files()
			if _, err := Inspect(fsys, "t-0", nil); !errors.Is(err, it.want) {
				t.Errorf("Inspect: %v, want %v", err, it.want)
			}
			for _, cfg := range []Config{{TopicID: id.TopicID{1}}, {DurableTo: 1}} { // an unknown directory, and one that the broker has used
				l, _, err := Open(fsys, "t-0", cfg, 0)
				if !errors.Is(err, it.want) {
					t.Fatalf("Open: %v, want %v", err, it.want)
				}
				if err == nil {
					must(t, l.Close())
				} else if !maps.Equal(files(), before) {
					t.Error("Open changed the directory")
				}
			}
		})
	}
}

func TestOnlyACompleteMessageOfAnOldFormatIsLegacy(t *testing.T) {
	const smallestBody = legacyMinSize - legacyMagicAt
	for name, c := range map[string]struct {
		magic           byte
		claimed, summed int // bytes from the magic byte on
		want            error
	}{
		"the smallest message": {0, smallestBody, smallestBody, ErrLegacyFormat},
		"format v1":            {1, smallestBody, smallestBody, ErrLegacyFormat},
		"a later format":       {2, smallestBody, smallestBody, nil},
		"too small":            {0, smallestBody - 1, smallestBody - 1, nil},
		"longer than the file": {0, smallestBody + 1, smallestBody, nil},
	} {
		body := make([]byte, smallestBody)
		body[0] = c.magic
		data := binary.BigEndian.AppendUint32(make([]byte, 8), uint32(4+c.claimed))
		data = binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(body[:c.summed]))
		f := newFixture(t)
		f.overwrite(pathOf(0, logSuffix), append(data, body...))
		err := rejectLegacyAt(f.segments.current.Load().active.log, 0, legacyMinSize)
		wantEqual(t, name, errors.Is(err, c.want), true)
	}
}
