package telemetry

import (
	"math"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// A push is an OTLP MetricsData message (opentelemetry/proto/metrics/v1/metrics.proto). It is
// parsed without the generated types, which would expand a two-byte data point to hundreds of
// bytes.

// kind is a metric's type and temporality.
type kind int8

const (
	gauge    kind = iota
	total         // cumulative sum
	increase      // delta sum
)

// point is a metric's aggregated value in one push.
type point struct {
	kind  kind
	value float64
}

// field is a protobuf field number and wire type.
type field struct {
	number protowire.Number
	typ    protowire.Type
}

// The fields that are read.
var (
	resourceMetrics = field{1, protowire.BytesType} // of MetricsData
	scopeMetrics    = field{2, protowire.BytesType} // of ResourceMetrics
	metric          = field{2, protowire.BytesType} // of ScopeMetrics

	metricName  = field{1, protowire.BytesType}
	metricGauge = field{5, protowire.BytesType}
	metricSum   = field{7, protowire.BytesType}

	dataPoint      = field{1, protowire.BytesType}  // of Gauge and Sum
	sumTemporality = field{2, protowire.VarintType} // of Sum

	pointDouble = field{4, protowire.Fixed64Type}
	pointInt    = field{6, protowire.Fixed64Type}
)

// delta is AGGREGATION_TEMPORALITY_DELTA, which the broker requests from clients.
const delta = 1

// points decodes a push. It merges each metric's data points across attributes, taking the maximum
// of gauges and the total of sums. Histograms are ignored. dropped counts the points with invalid
// or unsubscribed names, or beyond the limit of most metrics.
func points(data []byte, w *Wanted, most int) (all map[string]point, dropped int, err error) {
	all = map[string]point{}
	add := func(name []byte, p point) {
		old, known := all[string(name)]
		switch {
		case len(name) == 0 || len(name) > maxName || !utf8.Valid(name) || !w.wants(name) || !known && len(all) == most:
			dropped++
			return
		case known && p.kind == gauge:
			p.value = max(p.value, old.value)
		case known:
			p.value += old.value
		}
		all[string(name)] = p
	}
	err = messages(data, resourceMetrics, func(resource []byte) error {
		return messages(resource, scopeMetrics, func(scope []byte) error {
			return messages(scope, metric, func(m []byte) error { return readMetric(m, add) })
		})
	})
	return all, dropped, err
}

// readMetric calls fn for each data point of a gauge or sum.
func readMetric(data []byte, fn func(name []byte, p point)) error {
	var name, numbers []byte
	k := gauge
	err := fields(data, func(f field, _ uint64, inside []byte) error {
		switch f {
		case metricName:
			name = inside
		case metricGauge:
			numbers, k = inside, gauge
		case metricSum:
			numbers, k = inside, total
		}
		return nil
	})
	if err == nil && k == total {
		err = fields(numbers, func(f field, n uint64, _ []byte) error {
			if f == sumTemporality && n == delta {
				k = increase
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	return messages(numbers, dataPoint, func(p []byte) error {
		return readPoint(p, func(value float64) { fn(name, point{k, value}) })
	})
}

// readPoint calls fn with a data point's value, if it is finite.
func readPoint(data []byte, fn func(float64)) error {
	value := math.NaN()
	err := fields(data, func(f field, n uint64, _ []byte) error {
		switch f {
		case pointDouble:
			value = math.Float64frombits(n)
		case pointInt:
			value = float64(int64(n))
		}
		return nil
	})
	if err == nil && !math.IsNaN(value) && !math.IsInf(value, 0) {
		fn(value)
	}
	return err
}

// messages calls fn for each embedded message in the field in.
func messages(data []byte, in field, fn func([]byte) error) error {
	return fields(data, func(f field, _ uint64, inside []byte) error {
		if f != in {
			return nil
		}
		return fn(inside)
	})
}

// fields calls fn for each field of a message, with its scalar value or its bytes.
func fields(data []byte, fn func(f field, n uint64, inside []byte) error) error {
	for len(data) > 0 {
		number, typ, size := protowire.ConsumeTag(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		data = data[size:]
		var n uint64
		var inside []byte
		switch typ {
		case protowire.VarintType:
			n, size = protowire.ConsumeVarint(data)
		case protowire.Fixed64Type:
			n, size = protowire.ConsumeFixed64(data)
		case protowire.BytesType:
			inside, size = protowire.ConsumeBytes(data)
		default:
			size = protowire.ConsumeFieldValue(number, typ, data)
		}
		if size < 0 {
			return protowire.ParseError(size)
		}
		if err := fn(field{number, typ}, n, inside); err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}
