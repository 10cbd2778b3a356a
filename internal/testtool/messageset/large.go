package messageset

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"math/rand/v2"

	"github.com/klauspost/compress/s2"
	"github.com/pierrec/lz4/v4"
)

// Limit is the max.message.bytes of Largest. It spans several blocks of each codec.
const Limit = 100_000

// Largest has, by kind of Document and then by codec, the length of the longest one that Kafka 1.1.1
// accepts under Limit if it compresses the message itself. That length is for format 0.
var Largest = map[string][4]int{
	"csv":    {99974, 427397, 247104, 250590},
	"base64": {99974, 131927, 99896, 99929},
	"json":   {99974, 366312, 216286, 227652},
	"random": {99974, 99890, 99896, 99929},
}

// Document returns the first size bytes of a fixed text of a kind in Largest.
func Document(kind string, size int) (text []byte) {
	r := rand.New(rand.NewPCG(1, 1))
	for i := 0; len(text) < size; i++ {
		noise := make([]byte, 48)
		for j := range noise {
			noise[j] = byte(r.Uint32())
		}
		switch kind {
		case "csv":
			text = fmt.Appendf(text, "%d,2026-12-%02d,%d,%d.%02d,EUR,%s\n", i, i/900+1, r.IntN(1<<r.IntN(20)), r.IntN(100), r.IntN(100),
				[]string{"open", "paid", "sent"}[r.IntN(3)])
		case "base64":
			text = base64.StdEncoding.AppendEncode(text, noise)
		case "json":
			text = fmt.Appendf(text, `{"time":%d,"user":%d,"path":"/shop/item/%d","session":"%x"}`+"\n", 1700000000000+r.Int64N(1e7), r.IntN(1e6),
				r.IntN(5000), noise[:8])
		default:
			text = append(text, noise...)
		}
	}
	return text[:size]
}

// Strongest returns one message with the values, as a producer sends it that uses its codec's highest
// level. Without a codec it returns one for each value.
func Strongest(magic, codec int8, values ...[]byte) []byte {
	var inner []byte
	for i, value := range values {
		inner = append(inner, Message(int64(i), magic, 0, value)...)
	}
	var out bytes.Buffer // the options below are valid, and a buffer cannot fail
	switch codec {
	case 0:
		return inner
	case 1:
		w, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
		_, _ = w.Write(inner)
		_ = w.Close()
	case 2:
		out.Write(s2.EncodeSnappyBetter(nil, inner))
	case 3:
		w := lz4.NewWriter(&out)
		_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.CompressionLevelOption(lz4.CCompatLevel12))
		_, _ = w.Write(inner)
		_ = w.Close()
	}
	return Message(int64(len(values)-1), magic, codec, out.Bytes())
}
