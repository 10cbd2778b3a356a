package zkcompat_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// MaxUnfinished bounds the memory of partially received requests across connections. Each client
// here sends only a frame length, and those beyond the limit are disconnected.
func TestUnfinishedFramesShareABoundOfMemory(t *testing.T) {
	const frame, fit = 50_000, 4
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.MaxUnfinished = fit * frame })
	good := session(t, addr)
	for range 5 * fit {
		if _, err := session(t, addr).nc.Write(binary.BigEndian.AppendUint32(nil, frame)); err != nil {
			t.Fatal(err)
		}
	}
	testtool.Eventually(t, time.Minute, func() error {
		if n := s.Stats().Connections - 1; n != fit {
			return fmt.Errorf("%d frames are unfinished", n)
		}
		return nil
	})
	for i := range 5 * fit { // complete frames release their memory
		good.create(fmt.Sprint("/large", i), strings.Repeat("x", 3*frame), 0)
	}
}
