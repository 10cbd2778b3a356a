//go:build release

// CI leaves out tests that check what only a broker process has, such as its memory or its files.
// CI leaves out tests that run external clients against broker processes in real time.

package clients

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The brokers' memory returns to its level after each kind of bad input, and after a gzip bomb.
func TestBadInputKeepsMemoryBounded(t *testing.T) {
	const allowance = 100 << 20
	to := fixture.NewTarget(t)
	var before map[int]int64
	bounded := func(after string) {
		if before == nil {
			before = residentMemory(t, to)
		}
		testtool.Eventually(t, harness.StartLimit, func() error { // decompression buffers are freed after a few seconds
			for node, now := range residentMemory(t, to) {
				if now > before[node]+allowance {
					return fmt.Errorf("%s: node %d grew from %d to %d MiB", after, node, before[node]>>20, now>>20)
				}
			}
			return nil
		})
	}
	sendBadInput(t, to, bounded, badInput{"bombs", gzipBomb})
}

// residentMemory returns each node's resident set size in bytes, or nil without /proc.
func residentMemory(t *testing.T, to fixture.Target) map[int]int64 {
	t.Helper()
	all := map[int]int64{}
	if to.Cluster == nil {
		return all
	}
	for _, n := range to.Cluster.Nodes {
		data, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.Pid()))
		if err != nil {
			return nil
		}
		var size, resident int64
		if _, err := fmt.Sscan(string(data), &size, &resident); err != nil {
			t.Fatal(err)
		}
		all[n.ID] = resident * int64(os.Getpagesize())
	}
	return all
}

// gzipOfZeros compresses one MiB and repeats the deflate blocks. With the race detector,
// compressing the full size takes minutes.
func gzipOfZeros(t *testing.T, mebibytes int) []byte {
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression) // the default level gives only half the ratio
	if err != nil {
		t.Fatal(err)
	}
	zeros := make([]byte, 1<<20)
	_, err = w.Write(zeros)
	err = errors.Join(err, w.Flush())
	blocksEnd := packed.Len()
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	const header, trailer = 10, 8
	one, crc := packed.Bytes(), uint32(0)
	for range mebibytes {
		crc = crc32.Update(crc, crc32.IEEETable, zeros)
	}
	all := slices.Concat(one[:header], bytes.Repeat(one[header:blocksEnd], mebibytes), one[blocksEnd:len(one)-trailer])
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(all, crc), uint32(mebibytes<<20))
}

// gzipBomb sends a 1 MB message that expands to 900 MiB. The broker must stop decompressing early.
func gzipBomb(t *testing.T, addr string) {
	r, err := gzip.NewReader(bytes.NewReader(gzipOfZeros(t, 3)))
	if err != nil {
		t.Fatal(err)
	}
	bomb := gzipOfZeros(t, 900)
	if n, err := io.Copy(io.Discard, r); n != 3<<20 || err != nil || len(bomb) > 990_000 {
		t.Fatalf("the bomb must be valid and below max.message.bytes: %d bytes; a sample unpacks to %d, %v", len(bomb), n, err)
	}
	request := fixture.ProduceRequest("sound", 0, magic0(bomb, 1))
	request.SetVersion(0)
	for range 3 {
		response := kmsg.NewPtrProduceResponse()
		if err := fixture.DialRaw(t, addr).RoundTrip(request, response); err != nil {
			if !fixture.IsClosed(err) {
				t.Errorf("a bomb of gzip: %v", err)
			}
			continue
		}
		wantCode(t, "a gzip bomb", response.Topics[0].Partitions[0].ErrorCode, kerr.CorruptMessage, kerr.InvalidRecord, kerr.MessageTooLarge,
			kerr.UnknownServerError)
	}
	wantServed(t, addr, "a gzip bomb")
}

// magic0 encodes one message of magic 0 with the compression codec in its attributes.
func magic0(value []byte, codec int8) []byte {
	body := append([]byte{0, byte(codec)}, kbin.AppendNullableBytes(nil, nil)...)
	body = kbin.AppendBytes(body, value)
	message := append(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body)), body...)
	return append(binary.BigEndian.AppendUint32(make([]byte, 8), uint32(len(message))), message...)
}

// Invalid topic names and configs from ZooKeeper-based tools are rejected and create no topic.
func TestBadToolInput(t *testing.T) {
	t.Parallel()
	to := fixture.NewTarget(t)
	if to.ZooKeeper == "" {
		return // Kafka 4.4 has none
	}
	create := func(args ...string) string {
		out, err := harness.TryTool(t, testtool.Kafka082, "kafka.admin.TopicCommand", "", append([]string{"--zookeeper", to.ZooKeeper, "--create",
			"--partitions", "1", "--replication-factor", to.Factor()}, args...)...)
		return out + fmt.Sprint(err)
	}
	if said := create("--topic", "a/b"); !strings.Contains(said, "illegal") && !strings.Contains(said, "invalid") {
		t.Errorf("an illegal name: %s", said)
	}
	if said := create("--topic", "fine", "--config", "retention.ms=soon"); !strings.Contains(said, "soon") {
		t.Errorf("a wrong configuration: %s", said)
	}
	if to.Cluster != nil { // a real ZooKeeper accepts the write, and Kafka then fails to restart
		conn, _, err := zk.Connect(strings.Split(to.ZooKeeper, ","), 20*time.Second, zk.WithLogger(fixture.QuietLogger{}))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = conn.Create("/config/topics/fine", []byte(`{"version":1,"config":{"retention.ms":"soon"}}`), 0, zk.WorldACL(zk.PermAll))
		if !errors.Is(err, zk.ErrBadArguments) {
			t.Errorf("a wrong configuration, written without a tool: %v", err)
		}
	}
	if all := harness.Tool(t, testtool.Kafka082, "kafka.admin.TopicCommand", "", "--zookeeper", to.ZooKeeper, "--list"); strings.Contains(all, "fine") {
		t.Errorf("a topic with a wrong configuration exists: %q", all)
	}
}
