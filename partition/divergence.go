package partition

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// EpochEnd is a leader epoch and the offset after its last record.
type EpochEnd = log.EpochEnd

// checkDivergence returns the end of the last epoch that the client may share with the log, if the client
// has read records that the log does not have (KIP-595). As in Kafka, an epoch newer than the leader's is
// ErrOffsetOutOfRange. Epochs that are only in object storage count as ending where the local log starts.
func checkDivergence(s *replica.Snapshot, item *FetchItem, span logSpan) (*EpochEnd, error) {
	if item.LastFetchedEpoch == nil || item.Offset < span.start {
		return nil, nil
	}
	fetched := *item.LastFetchedEpoch
	asked := fetched
	if asked <= s.Epoch { // the log of a follower or a mirrored partition may lack the current epoch
		asked = min(asked, s.Log.LatestEpoch())
	}
	switch end := s.Log.EndOffsetForEpoch(asked); {
	case end.Epoch < 0:
		return nil, fmt.Errorf("%w: %s has no end offset for the last fetched epoch, %d", ErrOffsetOutOfRange, s.Replica, fetched)
	case end.Epoch < fetched || end.End < item.Offset:
		return new(end), nil
	}
	return nil, nil
}
