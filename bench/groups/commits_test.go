package groups

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Parameters of BenchmarkCommits.
const (
	commitTopic  = "commits"
	commitLength = 10 * time.Second
)

// BenchmarkCommits measures synchronous single-partition commits by 64 groups, then by one.
func BenchmarkCommits(b *testing.B) {
	type result struct {
		rate     float64
		p50, p99 time.Duration
	}
	var names []string
	results := map[string]map[int]result{}
	for _, start := range []func(*testing.B) system{kafka44, kafka44x3, barnabas} {
		b.Run("", func(b *testing.B) {
			s := start(b)
			s.topic(b, commitTopic, 1)
			names, results[s.name] = append(names, s.name), map[int]result{}
			s.commits(b, 64, commitLength/2) // warm up the JVM
			for _, groups := range []int{64, 1} {
				took := s.commits(b, groups, commitLength)
				slices.Sort(took)
				results[s.name][groups] = result{float64(len(took)) / commitLength.Seconds(), took[len(took)/2], took[len(took)*99/100]}
			}
		})
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	defer out.Flush()
	fmt.Fprintf(out, "\none commit a request\tgroups\tcommits/s\tp50\tp99\t\n")
	for _, groups := range []int{64, 1} {
		for _, n := range names {
			r := results[n][groups]
			fmt.Fprintf(out, "%s\t%d\t%.0f\t%v\t%v\t\n", n, groups, r.rate, r.p50.Round(10*time.Microsecond), r.p99.Round(10*time.Microsecond))
		}
	}
}

// commits returns how long each commit took.
func (s system) commits(b *testing.B, groups int, length time.Duration) []time.Duration {
	b.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), length+startLimit)
	defer cancel()
	admin := kadm.NewClient(s.client(b))
	all := make([]*measure.Committer, groups)
	for g := range all {
		testtool.Eventually(b, startLimit, func() (err error) { // Kafka must create __consumer_offsets first
			all[g], err = measure.DialCommitter(ctx, admin, fmt.Sprint("committer-", g), commitTopic)
			return err
		})
		b.Cleanup(func() { _ = all[g].Close() })
	}
	took := make([][]time.Duration, groups)
	errs := make([]error, groups)
	begun := time.Now()
	var wg sync.WaitGroup
	for g, c := range all {
		wg.Go(func() {
			for n := int64(0); time.Since(begun) < length && errs[g] == nil; n++ {
				at := time.Now()
				errs[g] = c.Commit(n)
				took[g] = append(took[g], time.Since(at))
			}
		})
	}
	wg.Wait()
	for g, err := range errs {
		if err != nil {
			b.Fatalf("group %d: %v", g, err)
		}
	}
	return slices.Concat(took...)
}
