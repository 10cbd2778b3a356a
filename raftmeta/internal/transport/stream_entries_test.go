package transport

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestEntriesOfOneFrameDoNotShareItsMemory(t *testing.T) {
	for entries, wantShared := range map[int]bool{1: true, 2: false} {
		frame := make([]byte, appendHeader)
		for range entries {
			frame = append(frame, make([]byte, entryHeader-4)...)
			frame = append(bigEndian.AppendUint32(frame, 1), 'x')
		}
		var q raft.AppendEntriesRequest
		err := decodeAppend(&q, frame)
		if err != nil {
			t.Fatal(err)
		}
		clear(frame)
		for _, e := range q.Entries {
			if isShared := string(e.Data) != "x"; isShared != wantShared {
				t.Errorf("%d entries: entry %d shares the frame's memory: %t", entries, e.Index, isShared)
			}
		}
	}
}
