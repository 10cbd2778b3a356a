package reference

import (
	"encoding/binary"
	"hash/adler32"
)

// emptySnapshot returns a snapshot of a new ZooKeeper. A server takes its last zxid from the file's name.
func emptySnapshot() []byte {
	b := []byte("ZKSN")
	put := func(fields ...any) {
		for _, field := range fields {
			switch v := field.(type) {
			case int:
				b = binary.BigEndian.AppendUint32(b, uint32(v))
			case int64:
				b = binary.BigEndian.AppendUint64(b, uint64(v))
			case string:
				b = append(binary.BigEndian.AppendUint32(b, uint32(len(v))), v...)
			}
		}
	}
	put(2, int64(-1), 0, 0) // format version, database id, no sessions, no ACLs
	for _, path := range []string{"", "/zookeeper", "/zookeeper/quota"} {
		put(path, "", int64(-1))           // no data, the open ACL
		b = append(b, make([]byte, 60)...) // the stat
	}
	put("/")
	put(int64(adler32.Checksum(b)), "/")
	return b
}
