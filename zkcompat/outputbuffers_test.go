package zkcompat_test

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

func TestLargeRepliesReuseTheirBuffers(t *testing.T) {
	const size = 500_000
	_, addr := serve(t, newBackend(t), nil)
	c := session(t, addr)
	c.create("/large", strings.Repeat("x", size), 0)
	request := &jute.PathWatch{Path: "/large"}
	frame := make([]byte, 4+16+len(c.must(jute.OpGetData, request).body))
	least := uint64(math.MaxUint64) // a sync.Pool may drop any buffer
	for range 50 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.send(jute.OpGetData, request)
		if _, err := io.ReadFull(c.nc, frame); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	if least > size/2 {
		t.Errorf("each reply of %d bytes allocates at least %d", size, least)
	}
}

// The first client reads last, so its output waits while the buffers of the others are recycled.
func TestUnsentRepliesAreNotOverwritten(t *testing.T) {
	_, addr := serve(t, newBackend(t), nil)
	sizes := []int{100, 20_000, 300_000, 17_000, 900_000, 300_000}
	data := func(client, i int) string { return strings.Repeat(string(rune('a'+client*len(sizes)+i)), sizes[i]) }
	const rounds = 4
	var clients []*rawClient
	for client := range 3 {
		c := session(t, addr)
		clients = append(clients, c)
		for i := range sizes {
			c.create(fmt.Sprint("/", client, "-", i), data(client, i), 0)
		}
		for i := range rounds * len(sizes) {
			c.send(jute.OpGetData, &jute.PathWatch{Path: fmt.Sprint("/", client, "-", i%len(sizes))})
		}
	}
	for client := len(clients) - 1; client >= 0; client-- {
		for i := range rounds * len(sizes) {
			want := jute.AppendString(nil, data(client, i%len(sizes)))
			if !bytes.HasPrefix(clients[client].next().body, want) {
				t.Fatalf("reply %d of client %d has other data", i, client)
			}
		}
	}
}
