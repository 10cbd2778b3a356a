package zkcompat

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// frameReader reads frames with a small buffer; bodies are the caller's to keep.
type frameReader struct {
	r     io.Reader
	buf   [512]byte
	have  []byte          // of buf, not consumed
	holds func(bytes int) // reports the memory held by a large incomplete frame
}

// length reads the four bytes that precede a frame.
func (f *frameReader) length() (uint32, error) {
	for len(f.have) < 4 {
		n := copy(f.buf[:], f.have)
		m, err := f.r.Read(f.buf[n:])
		f.have = f.buf[:n+m]
		if err != nil && len(f.have) < 4 {
			if len(f.have) > 0 && errors.Is(err, io.EOF) {
				err = fmt.Errorf("connection closed after %d bytes of a frame length: %w", len(f.have), io.ErrUnexpectedEOF)
			}
			return 0, err
		}
	}
	n := binary.BigEndian.Uint32(f.have)
	f.have = f.have[4:]
	return n, nil
}

// body reads n bytes. Memory grows with what arrives, not with what is announced.
func (f *frameReader) body(n uint32, limit int) ([]byte, error) {
	if int64(n) > int64(limit) {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, limit)
	}
	const step = 64 << 10
	b := make([]byte, 0, min(int(n), step))
	if n > smallFrame {
		f.holds(cap(b))
		defer f.holds(0)
	}
	take := min(int(n), len(f.have))
	b = append(b, f.have[:take]...)
	f.have = f.have[take:]
	for len(b) < int(n) {
		if len(b) == cap(b) {
			b = append(make([]byte, 0, min(int(n), 4*cap(b))), b...)
			f.holds(cap(b))
		}
		m, err := f.r.Read(b[len(b):min(cap(b), int(n))])
		b = b[:len(b)+m]
		if err != nil && len(b) < int(n) {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, fmt.Errorf("frame of %d bytes truncated after %d: %w", n, len(b), err)
		}
	}
	return b, nil
}
