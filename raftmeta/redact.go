package raftmeta

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// writeRedacted writes a snapshot file without the credentials of mirrors, which would grant access to other clusters.
func writeRedacted(w io.Writer, h snapHeader, body io.Reader) error {
	s, err := state.Restore(body, false)
	if err != nil {
		return err
	}
	s.RemoveMirrorCredentials()
	snapshot, sum := s.Snapshot(), crc32.New(castagnoli)
	if h.BodySize, err = snapshot.WriteTo(sum); err != nil {
		return err
	}
	h.BodyCRC = sum.Sum32()
	js, err := json.Marshal(h)
	if err != nil {
		return err
	}
	head := binary.BigEndian.AppendUint32([]byte(snapMagic), uint32(len(js)))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(js, castagnoli))
	if _, err := w.Write(append(head, js...)); err != nil {
		return err
	}
	_, err = snapshot.WriteTo(w)
	return err
}
