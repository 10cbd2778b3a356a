package compare

import (
	"hash/maphash"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// decodeAsStored is Decode for the entries that Kafka reads although the client library does not. It
// uses the decoder of migrations and mirrors, so the comparison can read whatever they have copied.
func decodeAsStored(entry []byte) (records []Record, next int64, err error) {
	codecs := record.NewCodecs(0)
	if entry[MagicAt] < 2 {
		entry, err = codecs.UpConvert(nil, entry, -1)
		if err != nil {
			return nil, 0, err
		}
	}
	b, _, err := record.Next(entry)
	if err == nil {
		err = b.Check()
	}
	if err != nil {
		return nil, 0, err
	}
	plain, err := codecs.Recompress(b, record.None)
	if err == nil {
		records, next, err = decodeAsClient(plain)
	}
	if err != nil {
		return []Record{opaque(b)}, int64(b.LastOffset()) + 1, nil
	}
	return records, next, nil
}

// opaque stands for the unreadable records of a batch whose checksum is valid. A batch of format 2 is
// copied unchanged, so the copy is right if it has the same bytes.
func opaque(b record.Batch) Record {
	const checksumAt = MagicAt + 1 // the leader epoch before it may differ
	return Record{Offset: int64(b.LastOffset()), Producer: b.ProducerID(), Transactional: b.IsTransactional(), Control: b.IsControl(),
		Checksum: maphash.Bytes(seed, b[checksumAt:])}
}
