package zkcompat_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var record = flag.Bool("record", false, "record the responses of a real ZooKeeper for TestResponsesMatchRecordedZooKeeper")

// recordingFile holds what ZooKeeper 3.9.5 sent on each connection, in the order in which they were opened.
const recordingFile = "testdata/zookeeper-responses.json.gz"

// This is a part of TestLockStep that needs no Java. After a change to its requests, run it with -record.
func TestResponsesMatchRecordedZooKeeper(t *testing.T) {
	_, ours := serve(t, newFakeLog(t, 3).raise(t, state.MaxLevel).backend(t), nil)
	var real string
	if *record {
		t.Setenv("JAVA_TOOL_OPTIONS", "-Dznode.container.checkIntervalMs=86400000") // no background deletion of containers
		real = recordResponses(t, realZooKeeper(t, "extendedTypesEnabled=true", "enforceQuota=true", "forceSync=no"))
	} else {
		real = replayResponses(t)
	}
	w := newLockstep(t, real, ours)
	compareEdgeCases(w)
	compareRandom(w, rand.New(rand.NewPCG(0, 3)), 400, "/r")
}

// inKeyOrder iterates over a map in a fixed order, which a recording needs.
func inKeyOrder[K cmp.Ordered, V any](m map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}

// acceptEach calls handle for each connection, with its number, and waits for the calls when the test ends.
func acceptEach(t *testing.T, handle func(n int, client *net.TCPConn)) (addr string) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; ; n++ {
			client, err := l.AcceptTCP()
			if err != nil {
				return
			}
			running.Go(func() {
				defer client.Close()
				handle(n, client)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		running.Wait()
	})
	return l.Addr().String()
}

// replayResponses sends each connection all its responses at once. The client reads them as it needs them.
func replayResponses(t *testing.T) (addr string) {
	data, err := os.ReadFile(recordingFile)
	if err != nil {
		t.Fatal(err)
	}
	var streams map[int][]byte
	text, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		err = json.NewDecoder(text).Decode(&streams)
	}
	if err != nil {
		t.Fatal(err)
	}
	return acceptEach(t, func(n int, client *net.TCPConn) {
		var requests sync.WaitGroup
		defer requests.Wait()
		requests.Go(func() { _, _ = io.Copy(io.Discard, client) }) // until the client disconnects
		_, _ = client.Write(streams[n])                            // a failure shows as a missing response
		_ = client.CloseWrite()
	})
}

// recordResponses is a proxy for a server. It writes recordingFile when the test has passed.
func recordResponses(t *testing.T, server string) (addr string) {
	var mu sync.Mutex
	streams := map[int][]byte{}
	t.Cleanup(func() {
		if t.Failed() {
			return
		}
		var data bytes.Buffer
		text := gzip.NewWriter(&data)
		err := errors.Join(json.NewEncoder(text).Encode(streams), text.Close(), os.WriteFile(recordingFile, data.Bytes(), 0o644))
		if err != nil {
			t.Error(err)
		}
	})
	return acceptEach(t, func(n int, client *net.TCPConn) {
		upstream, err := net.Dial("tcp", server)
		if err != nil {
			t.Error(err)
			return
		}
		go func() {
			defer upstream.Close()
			_, _ = io.Copy(upstream, client) // until either side disconnects
		}()
		var responses bytes.Buffer
		_, _ = io.Copy(io.MultiWriter(&responses, client), upstream) // likewise
		mu.Lock()
		defer mu.Unlock()
		streams[n] = responses.Bytes()
	})
}
