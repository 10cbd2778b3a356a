// Package caution words the warnings that the command line and the web console both give about a change. Each function
// returns a sentence without its capital and period, or "" if there is nothing to warn of.
package caution

import (
	"fmt"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// OutOfRange warns that a partition lacks an offset, so that its start or end takes that place.
func OutOfRange(offset, start, end int64) string {
	switch {
	case offset > end:
		return fmt.Sprintf("offset %d is beyond the end; using the end offset %d", offset, end)
	case offset < start:
		return fmt.Sprintf("offset %d is before the start; using the start offset %d", offset, start)
	}
	return ""
}

// NoRecordSince warns that a lookup by time has found the end of a partition.
func NoRecordSince(requested, now time.Time, found, start, end int64) string {
	when := requested.Format(time.RFC3339)
	switch {
	case found < end:
	case requested.After(now):
		return fmt.Sprintf("%s is in the future; using the end offset %d", when, end)
	case start < end:
		return fmt.Sprintf("all records are older than %s; using the end offset %d", when, end)
	}
	return ""
}

// MinISR warns of a topic setting with which acks=all writes need every replica.
func MinISR(key, value string, replicationFactor int) string {
	least, err := strconv.Atoi(value)
	if key != setting.MinInSyncReplicas.Name || err != nil {
		return ""
	}
	const effect = "acks=all writes will need every replica, and fail during any broker restart"
	switch {
	case least > replicationFactor:
		return fmt.Sprintf("%s=%d exceeds the replication factor of %d: %s", key, least, replicationFactor, effect)
	case least == replicationFactor && least > 1:
		return fmt.Sprintf("%s=%d equals the replication factor: %s", key, least, effect)
	}
	return ""
}
