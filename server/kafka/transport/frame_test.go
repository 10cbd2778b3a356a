package transport

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

// FuzzFrames checks that a frame is read intact however the stream is fragmented.
func FuzzFrames(f *testing.F) {
	f.Add([]byte("body"), uint8(3))
	f.Fuzz(func(t *testing.T, body []byte, cut uint8) {
		framed := append(head(uint32(HeadSize+len(body))), body...)
		fr := FrameReader{
			In: bufio.NewReader(&chunks{b: framed, n: int(cut)%7 + 1}), Deadline: func(time.Time) error { return nil }, Budget: memory.NewSemaphore(1 << 30),
			Limit: func(int16, int16) (int, error) { return 1 << 30, nil },
		}
		got, err := fr.Next(context.Background())
		if err != nil || got.Key != 3 || got.Version != 1 || got.CorrelationID != 9 || !bytes.Equal(got.Body, body) {
			t.Fatalf("%+v, %v", got, err)
		}
		fr.Done()
		if _, err := fr.Next(context.Background()); !errors.Is(err, io.EOF) {
			t.Fatalf("after the last frame: %v", err)
		}
	})
}

// Only a frame that is not fully buffered sets an additional read deadline.
func TestFrameDeadlines(t *testing.T) {
	framed := append(head(uint32(HeadSize+20)), make([]byte, 20)...)
	for n, want := range map[int]int{len(framed): 1, len(framed) - 1: 2, len(framed) - 8: 2, 4: 2, 3: 3, 1: 3} {
		set := 0
		fr := FrameReader{
			In: bufio.NewReader(&chunks{b: bytes.Clone(framed), n: n}), Deadline: func(time.Time) error { set++; return nil }, Budget: memory.NewSemaphore(1 << 30),
			Limit: func(int16, int16) (int, error) { return 1 << 30, nil },
		}
		if _, err := fr.Next(context.Background()); err != nil || set != want {
			t.Errorf("in pieces of %d bytes: %d deadlines, want %d (%v)", n, set, want, err)
		}
	}
}

// chunks is a reader that returns at most n bytes per call.
type chunks struct {
	b []byte
	n int
}

func (c *chunks) Read(p []byte) (int, error) {
	if len(c.b) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.n)], c.b)
	c.b = c.b[n:]
	return n, nil
}

// head is the start of a Metadata v1 request with correlation id 9.
func head(size uint32) []byte {
	return append(binary.BigEndian.AppendUint32(nil, size), 0, 3, 0, 1, 0, 0, 0, 9)
}
