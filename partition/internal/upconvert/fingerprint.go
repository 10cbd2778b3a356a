package upconvert

import (
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Converted positions depend on the output of the compressors, which may differ between library
// versions and processor architectures. A map records a checksum of their output for fixed samples,
// and a build that gets another one rebuilds the map.
var fingerprints = [...]func() uint32{
	record.None:   sampleOnce(record.None),
	record.Gzip:   sampleOnce(record.Gzip),
	record.Snappy: sampleOnce(record.Snappy),
	record.LZ4:    sampleOnce(record.LZ4),
}

// fingerprint combines the codecs whose bits are set.
func fingerprint(codecs uint32) (sum uint32) {
	for codec, of := range fingerprints {
		if codecs&(1<<codec) != 0 {
			sum ^= of()
		}
	}
	return sum
}

func sampleOnce(codec record.Codec) func() uint32 {
	return sync.OnceValue(func() (sum uint32) {
		codecs := record.NewCodecs(0)
		header := record.PlainHeader()
		header.Codec = codec
		records := sampleRecords(2048)
		for n := 1; n <= len(records); n *= 2 { // compressors choose their method by the size of the input
			b, _ := codecs.Build(nil, header, records[:n]) // the records are valid
			sum = crc32.Update(sum, crc32.IEEETable, b)
		}
		return sum
	})
}

// sampleRecords returns fixed records that mix repeated text, runs and noise.
func sampleRecords(n int) []record.Record {
	records := make([]record.Record, n)
	noise := uint64(1)
	for i := range records {
		noise = noise*6364136223846793005 + 1442695040888963407
		value := fmt.Appendf(nil, `{"id":"%x","user":%d,"amount":"%0*d"}`, noise, noise>>56, int(noise>>58), i)
		records[i] = record.Record{Offset: id.Offset(i), Timestamp: int64(i / 3), Value: value}
	}
	return records
}
