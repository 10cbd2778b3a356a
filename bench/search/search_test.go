// Package search compares the web console's search with `barnabas consume`: `make bench-search`.
//
// Both read the same uncompressed JSON records from the page cache, in alternating rounds. consume
// writes to the null device. A search follows the console's links to the end, as a browser does.
package search

import (
	"flag"
	"fmt"
	"html"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/harness"
)

var (
	megabytes = flag.Int("megabytes", 1000, "total size of the values")
	size      = flag.Int("size", 1000, "bytes per value")
	nodes     = flag.Int("nodes", 1, "brokers: 1 or 3")
	rounds    = flag.Int("rounds", 3, "measured rounds; the median is reported")
)

const (
	topic      = "orders"
	partitions = 6
	minRatio   = 0.5
)

func BenchmarkSearch(b *testing.B) {
	if *megabytes < 1 || *rounds < 1 || *size < 100 || *size > 100_000 || *nodes != 1 && *nodes != 3 {
		b.Fatal("-megabytes and -rounds must be positive, -size from 100 to 100000, and -nodes 1 or 3")
	}
	c := harness.Start(b, harness.Options{Nodes: *nodes})
	records := *megabytes * 1_000_000 / *size
	fill(b, c, records)
	binary := harness.Binary(b, false)
	searchFor := func(query string) func() {
		return func() { search(b, c.Node(1).Admin, fmt.Sprintf("?%s%09d", query, records-1), records) }
	}
	readers := []struct {
		name string
		run  func()
	}{
		{"`barnabas consume`", func() {
			cmd := exec.CommandContext(b.Context(), binary, "consume", "-b", c.Bootstrap(), "-t", topic, "--from-beginning", "-n", strconv.Itoa(records))
			cmd.Stderr = os.Stderr
			if err := cmd.Run(); err != nil {
				b.Fatal(err)
			}
		}},
		{"Search in whole records", searchFor("with=customer-")},
		{"Search by key", searchFor("in=key&with=order-")},
		{"Search by header", searchFor("in=header&name=trace&with=trace-")},
		{"Search by JSON field", searchFor("in=json&name=customer.id&match=equals&with=customer-")},
	}
	rates := make([][]float64, len(readers))
	for range *rounds {
		for i, r := range readers {
			start := time.Now()
			r.run()
			rates[i] = append(rates[i], float64(*megabytes)/time.Since(start).Seconds())
		}
	}
	median := func(i int) float64 { return slices.Sorted(slices.Values(rates[i]))[*rounds/2] }
	fmt.Println("\n| Reader | MB/s | Ratio to `consume` |\n|---|---:|---:|")
	for i, r := range readers {
		ratio := median(i) / median(0)
		fmt.Printf("| %s | %.0f | %.2f |\n", r.name, median(i), ratio)
		if ratio < minRatio {
			b.Errorf("%s: ratio %.2f, want at least %.2f", r.name, ratio, minRatio)
		}
	}
}

func fill(b *testing.B, c *harness.Cluster, records int) {
	harness.CreateTopic(b, c.Brokers(), topic, partitions, 1, nil)
	client := harness.Client(b, c.Brokers(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	random, letters := rand.New(rand.NewPCG(1, 1)), make([]byte, 1<<20)
	for i := range letters {
		letters[i] = byte('a' + random.IntN(26))
	}
	const format = `{"note":"%s","customer":{"id":"customer-%09d"}}`
	padding := *size - len(fmt.Sprintf(format, "", 0))
	for i := 0; i < records && !b.Failed(); i++ {
		note := letters[random.IntN(len(letters)-padding):][:padding]
		client.Produce(b.Context(), &kgo.Record{Topic: topic, Partition: int32(i % partitions),
			Key: fmt.Appendf(nil, "order-%09d", i), Value: fmt.Appendf(nil, format, note, i),
			Headers: []kgo.RecordHeader{{Key: "trace", Value: fmt.Appendf(nil, "trace-%09d", i)}},
		}, func(_ *kgo.Record, err error) {
			if err != nil && !b.Failed() {
				b.Error(err)
			}
		})
	}
	if err := client.Flush(b.Context()); err != nil || b.Failed() {
		b.Fatal("cannot fill the topic:", err)
	}
}

var nextStep = regexp.MustCompile(`href="([^"]*)" rel="next"`)

// search fails unless the console scans all records and finds exactly one.
func search(b *testing.B, admin, query string, records int) {
	for {
		resp, err := http.Get("http://" + admin + "/topics/" + topic + "/records" + query)
		if err != nil {
			b.Fatal(err)
		}
		page, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			b.Fatal(err)
		}
		next := nextStep.FindSubmatch(page)
		if next == nil {
			if want := fmt.Sprintf("Found 1 in %d records. Search complete.", records); !strings.Contains(strings.ReplaceAll(string(page), ",", ""), want) {
				b.Fatalf("want %q in:\n%s", want, page)
			}
			return
		}
		query = html.UnescapeString(string(next[1]))
	}
}
