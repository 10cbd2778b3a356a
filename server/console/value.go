package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

var valuePage = page{"GET /topics/{topic}/records/{partition}/{offset}", "records", func(v *visit) (string, any, error) {
	leave, err := v.values.enter(v.Context())
	if err != nil {
		return "", nil, err
	}
	defer leave()
	return limitConcurrency(downloadValue)(v)
}}

// downloadValue returns one record's raw, untruncated value.
func downloadValue(v *visit) (string, any, error) {
	t, err := topicNamed(v, v.PathValue("topic"))
	if err != nil {
		return "", nil, err
	}
	missing := &pageError{http.StatusNotFound, "Record not found", "It may have been deleted, or its partition has no leader."}
	in, at := id.TopicPartition{Topic: t.Name}, id.Offset(0)
	if _, err := fmt.Sscanf(v.PathValue("partition")+" "+v.PathValue("offset"), "%d %d\n", &in.Partition, &at); err != nil {
		return "", nil, missing
	}
	var file *download
	ctx, enough := context.WithCancel(v.Context())
	defer enough()
	// This copy of the visit has a context that ends the fetch as soon as the record is found.
	until := *v
	until.Request = v.WithContext(ctx)
	_, _, _, err = fetch(&until, t, map[id.TopicPartition]id.Offset{in: at}, func(r *record.Record) bool {
		if r.Offset == at {
			file = &download{fmt.Sprintf("%s-%d-%d", t.Name, in.Partition, at), r.Value}
			if len(r.Value) <= smallDownload { // exempt from the download limit, so it must not pin its batch
				file.data = slices.Clone(r.Value)
			}
			enough() // the next batch would overwrite the decompression buffer
		}
		return true
	})
	switch {
	case file != nil:
		return "", file, nil
	case err == nil || errors.Is(err, kerr.OffsetOutOfRange):
		return "", nil, missing
	}
	return "", nil, err
}
