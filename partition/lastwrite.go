package partition

import (
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/partition/log"
)

// LastWrites returns, for each topic that has records in a log that this broker leads, the latest
// modification time of such a log's newest segment, in Unix milliseconds. It reads the metadata of every segment file.
func (m *Manager) LastWrites() (map[string]int64, error) {
	times := map[string]int64{}
	for _, r := range m.replicas.All() {
		l := r.Status().Log
		if l == nil || m.Leads(r.ID.Topic, r.ID.Partition) != nil {
			continue
		}
		segments, err := l.Segments()
		if err != nil && !errors.Is(err, log.ErrClosed) {
			return nil, err
		}
		for _, segment := range slices.Backward(segments) {
			if segment.Size > 0 {
				times[r.ID.Topic] = max(times[r.ID.Topic], segment.ModTime)
				break
			}
		}
	}
	return times, nil
}
