package consume

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestClosedConnectionsDoNotEndAConsumer(t *testing.T) {
	if err := fatalFetch(io.Discard, kgo.NewErrFetch(new(kgo.ErrFirstReadEOF)), false); err != nil {
		t.Errorf("a closed connection is fatal: %v", err)
	}
	if fatalFetch(io.Discard, kgo.NewErrFetch(errors.New("corrupt batch")), false) == nil {
		t.Error("another error is not fatal")
	}
}
