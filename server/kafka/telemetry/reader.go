package telemetry

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// Reader decompresses and decodes pushes. It is not safe for concurrent use.
type Reader struct{ codecs *record.Codecs }

// NewReader returns a Reader.
func NewReader() *Reader { return &Reader{record.NewCodecs(maxUnpacked)} }

// Pushed holds the subscribed metrics of one push.
type Pushed struct {
	metrics map[string]point
	dropped int // number of discarded data points
}

// Read decodes a push. It returns nil if the push or the subscription is empty.
func (r *Reader) Read(w *Wanted, req *kmsg.PushTelemetryRequest) (*Pushed, *kerr.Error) {
	if len(req.Metrics) == 0 || len(w.Metrics) == 0 {
		return nil, nil
	}
	data, err := r.codecs.Unpack(record.Codec(req.CompressionType), req.Metrics)
	if errors.Is(err, record.ErrTooLarge) {
		return nil, kerr.TelemetryTooLarge
	}
	var p Pushed
	if err == nil {
		p.metrics, p.dropped, err = points(data, w, maxMetrics)
	}
	if err != nil {
		return nil, kerr.InvalidRecord
	}
	return &p, nil
}
