package record

import (
	"bytes"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

// replaceTightEncoders makes encode the only tight encoder of a codec until the test ends.
func replaceTightEncoders(t *testing.T, codec Codec, encode tightEncoder) {
	original := tightEncoders[codec]
	t.Cleanup(func() { tightEncoders[codec] = original })
	tightEncoders[codec] = []tightEncoder{encode}
}

// zlib is 2% stronger than our encoders for 16-bit audio. An encoder that leaves a part of its input
// uncompressed has that effect without zlib.
func TestMessageThatWouldStopAConsumerIsRefused(t *testing.T) {
	replaceTightEncoders(t, Gzip, func(c *Codecs, magic int8, src []byte) ([]byte, error) {
		plain := len(src) / 16
		rest, err := atLevel(Gzip, 7)(c, magic, src[plain:])
		return append(messageset.Gzip(src[:plain]), rest...), err
	})
	const defaultLimit = 1<<20 + 12
	for name, c := range map[string]struct {
		sent, limit int // in bytes
		fetchSize   int // 0 if the message is refused
	}{
		"near the default limit":        {1_040_000, defaultLimit, 0},
		"below the default limit":       {1_000_000, defaultLimit, 1 << 20},
		"near a lower limit":            {99_000, 100_000, 0},
		"near the default fetch size":   {1_040_000, 1_100_000, 0},
		"beyond the default fetch size": {1_060_000, 1_100_000, 1_100_000},
	} {
		codecs, value := NewCodecs(0), messageset.Document("base64", c.sent*132/100)
		prepared, err := codecs.PrepareProduce(messageset.Strongest(0, int8(Gzip), value), limitedRules(c.limit))
		if c.fetchSize == 0 {
			if !errors.Is(err, ErrTooLarge) {
				t.Errorf("%s: got %v, want %v", name, err, ErrTooLarge)
			}
			continue
		}
		must(t, err)
		got := consume(t, codecs, prepared.Batches, DownRules{MaxBytes: c.fetchSize})
		if len(got) != 1 || !bytes.Equal(got[0], value) {
			t.Errorf("%s: the message is not delivered", name)
		}
	}
}

// On Kafka too, the topic's codec decides which fetch size this message needs.
func TestTopicsCodecMayExceedTheDefaultFetchSize(t *testing.T) {
	value := messageset.Document("base64", 1_100_000)
	for _, codec := range []Codec{None, LZ4} {
		rules := limitedRules(len(value) + 40)
		rules.Compression = Compression{Enforced: true, Codec: codec}
		_, err := NewCodecs(0).PrepareProduce(messageset.Strongest(0, int8(Gzip), value), rules)
		if err != nil {
			t.Errorf("%v: %v", codec, err)
		}
	}
}
