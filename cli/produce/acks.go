package produce

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// ackLog writes acknowledged records to --acks-file. add and close do nothing on a nil ackLog. close
// returns the first write error.
type ackLog struct {
	mu   sync.Mutex
	f    *os.File
	w    *bufio.Writer
	err  error
	stop func() // ends the periodic flushes
}

func openAcks(name string) (*ackLog, error) {
	if name == "" {
		return nil, nil
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, fmt.Errorf("--acks-file: %w", err)
	}
	l := &ackLog{f: f, w: bufio.NewWriterSize(f, 64<<10)}
	l.stop = clock.Every(100*time.Millisecond, func(context.Context) { // for processes that tail the file
		l.mu.Lock()
		defer l.mu.Unlock()
		l.keep(l.w.Flush())
	})
	return l, nil
}

func (l *ackLog) keep(err error) {
	if l.err == nil {
		l.err = err
	}
}

func (l *ackLog) add(r *kgo.Record) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var b [64]byte
	line := strconv.AppendInt(b[:0], int64(r.Partition), 10)
	line = append(line, ' ')
	line = strconv.AppendInt(line, r.Offset, 10)
	line = append(line, ' ')
	line = append(line, ackKey(r.Key)...)
	_, err := l.w.Write(append(line, '\n'))
	l.keep(err)
}

// ackKey formats a key as one field: "-" for null, and quoted unless it is a plain word.
func ackKey(key []byte) string {
	if key == nil {
		return "-"
	}
	s := string(key)
	if s == "" || s == "-" || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r == '"' || r == 0x7f || r == 0xFFFD }) {
		return strconv.Quote(s)
	}
	return s
}

func (l *ackLog) close() error {
	if l == nil {
		return nil
	}
	l.stop()
	l.keep(l.w.Flush())
	l.keep(l.f.Close())
	if l.err != nil {
		return fmt.Errorf("the acks file is incomplete: %w", l.err)
	}
	return nil
}
