package migrate

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// conversionRates are the bytes of uncompressed records that one 2 GHz core converts in a second for
// consumers of message formats 0 and 1. docs/guide/production.md has the same figures and their source.
// Such consumers cannot read zstd from Kafka.
var conversionRates = []struct {
	codec     string
	perSecond int64
}{
	{"gzip", 55e6},
	{"lz4", 90e6},
	{"snappy", 130e6},
}

// printConversionCost names the topics that are compressed again for old consumers. Kafka does that
// only if a topic has a newer format than its consumers.
func (r *CheckReport) printConversionCost(w io.Writer) {
	label := "CPU"
	for _, rate := range conversionRates {
		topics := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Logs)), func(topic string) bool {
			return !slices.Contains(r.Logs[topic].Codecs, rate.codec)
		})
		if len(topics) == 0 {
			continue
		}
		fmt.Fprintf(w, "%s\tconsumers before Kafka 0.11 need one core for each %d MB/s (uncompressed) that they read from %s topics: %s\n",
			label, rate.perSecond/1e6, rate.codec, display.Abbreviate(topics))
		label = ""
	}
}
