package admin

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// GroupStream lets the series of groups bypass the Prometheus registry, which holds about 1 KiB per
// series until a scrape ends. The collectors leave their inputs here, and the scrape writes the text
// straight to its compressor. Set the same GroupStream in Config, StateMetrics and PartitionMetrics.
type GroupStream struct {
	// MaxOffsets limits the committed offsets that get per-partition series, unless the request has
	// ?partitions=true.
	MaxOffsets int

	scraping sync.Mutex // held from the start of a collection until its inputs are taken
	// measureSums runs after the collection, whose timeout is for collectors that block. Its duration grows with the
	// number of groups.
	measureSums atomic.Pointer[func() *groupSums]
	positions   atomic.Pointer[groupPositions]
}

// writeAfter calls collect, which runs the collectors, and then writes the series that they left.
func (s *GroupStream) writeAfter(collect func() error, w io.Writer, unlimited bool) error {
	s.scraping.Lock()
	defer s.scraping.Unlock()
	s.measureSums.Store(nil) // left by a collector that returned after its scrape gave up
	s.positions.Store(nil)
	if err := collect(); err != nil {
		return err
	}
	text := groupText{w: bufio.NewWriterSize(w, 32<<10)}
	measure := s.measureSums.Swap(nil)
	if measure != nil {
		(*measure)().emit(text.write)
	}
	if positions := s.positions.Swap(nil); positions != nil {
		maxOffsets := s.MaxOffsets
		if unlimited {
			maxOffsets = math.MaxInt
		}
		positions.emit(text.write, maxOffsets)
	}
	return text.w.Flush()
}

// groupFamily describes a metric both for the registry and for groupText. It is a counter if its name ends in _total.
type groupFamily struct {
	desc       *prometheus.Desc
	name, help string
	isCounter  bool
	labels     []string
	sorted     []int // indexes of labels, in the order in which the registry prints them
}

func newGroupFamily(name, help string, labels ...string) *groupFamily {
	f := &groupFamily{desc: desc(name, help, labels...), name: name, help: help, labels: labels, isCounter: strings.HasSuffix(name, "_total")}
	for _, label := range slices.Sorted(slices.Values(labels)) {
		f.sorted = append(f.sorted, slices.Index(labels, label))
	}
	return f
}

// groupLabels are the values of a groupFamily's labels. A slice would be allocated for each series.
type groupLabels [3]string

// groupSink receives series. Those of a family must be adjacent, as the text format requires.
type groupSink func(f *groupFamily, value float64, labels groupLabels)

// seriesTo returns the groupSink of a collector without a GroupStream.
func seriesTo(ch chan<- prometheus.Metric) groupSink {
	return func(f *groupFamily, value float64, labels groupLabels) {
		kind := prometheus.GaugeValue
		if f.isCounter {
			kind = prometheus.CounterValue
		}
		ch <- prometheus.MustNewConstMetric(f.desc, kind, value, labels[:len(f.labels)]...)
	}
}

// groupText writes the Prometheus text format. Flushing w returns any write error.
type groupText struct {
	w      *bufio.Writer
	family *groupFamily // of the last series
	line   []byte
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func (t *groupText) write(f *groupFamily, value float64, labels groupLabels) {
	b := t.line[:0]
	if f != t.family {
		kind := "gauge"
		if f.isCounter {
			kind = "counter"
		}
		b = fmt.Appendf(b, "# HELP %s %s\n# TYPE %s %s\n", f.name, f.help, f.name, kind)
	}
	b = append(b, f.name...)
	separator := byte('{')
	for _, i := range f.sorted {
		b = append(append(b, separator), f.labels[i]...)
		b = append(append(b, `="`...), labelEscaper.Replace(labels[i])...)
		b, separator = append(b, '"'), ','
	}
	if len(f.sorted) > 0 {
		b = append(b, '}')
	}
	b = strconv.AppendFloat(append(b, ' '), value, 'g', -1, 64)
	t.family, t.line = f, append(b, '\n')
	_, _ = t.w.Write(t.line)
}
