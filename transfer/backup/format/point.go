package format

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	// PointPrefix followed by a point's name is its key.
	PointPrefix = "points/"

	pointKind Kind = "point"

	timeLayout = "20060102T150405.000Z"
)

// PointInfo is what a point's name encodes, so that a listing needs no download.
type PointInfo struct {
	Round   Round `json:"round"`
	TimeMs  int64 `json:"time"`              // everything acknowledged earlier is in a complete point
	Partial bool  `json:"partial,omitempty"` // a chain is partial
	// Deletion means that a topic of the preceding point no longer exists, is now excluded, or has
	// lost records.
	Deletion bool `json:"deletion,omitempty"`
}

// Point is a recovery point.
type Point struct {
	PointInfo
	ClusterID string  `json:"clusterId"`
	Snapshot  string  `json:"snapshot"` // key of the metadata
	Digest    string  `json:"digest"`   // of the restorable metadata
	Topics    []Topic `json:"topics"`   // those of the snapshot, except __consumer_offsets
}

// Topic holds the chains of a topic, indexed by partition.
type Topic struct {
	Name       string     `json:"name"`
	ID         id.TopicID `json:"id"`
	Partitions []Chain    `json:"partitions"`
	// Excluded means that the topic has backup.enable=false. Its chains are empty.
	Excluded bool `json:"excluded,omitempty"`
}

// Time returns TimeMs in UTC.
func (p PointInfo) Time() time.Time { return time.UnixMilli(p.TimeMs).UTC() }

// Name returns the name by which operators select the point.
func (p PointInfo) Name() string {
	name := fmt.Sprintf("%d-%d-%s", p.Round.Generation, p.Round.Number, p.Time().Format(timeLayout))
	if p.Deletion {
		name += "-d"
	}
	if p.Partial {
		name += "-partial"
	}
	return name
}

// Key returns the point's object key.
func (p PointInfo) Key() string { return PointPrefix + p.Name() }

// API describes the point for the admin API.
func (p PointInfo) API() backupapi.Point {
	return backupapi.Point{Name: p.Name(), Time: p.Time(), Generation: p.Round.Generation, Partial: p.Partial}
}

var pointName = lazyregexp.New(`^(\d+)-(\d+)-([0-9T.]+Z)(-d)?(-partial)?$`)

// ParsePointKey is the inverse of PointInfo.Key.
func ParsePointKey(key string) (PointInfo, bool) {
	m := pointName.FindStringSubmatch(strings.TrimPrefix(key, PointPrefix))
	if m == nil {
		return PointInfo{}, false
	}
	round, ok := parseRound(m[1], m[2])
	at, err := time.Parse(timeLayout, m[3])
	p := PointInfo{Round: round, TimeMs: at.UnixMilli(), Deletion: m[4] != "", Partial: m[5] != ""}
	return p, ok && err == nil && p.Key() == key
}

// WritePoint stores a point. Every object that it references must already be stored.
func WritePoint(ctx context.Context, s store.Store, p *Point) error {
	return write(ctx, s, pointKind, p.Key(), p)
}

// ReadPoint downloads a point.
func ReadPoint(ctx context.Context, s store.Store, key string) (*Point, error) {
	return read[Point](ctx, s, pointKind, key)
}

// Select applies a selector to the result of ListPoints. Its errors are meant for operators.
func Select(points []PointInfo, by backupapi.Selector) (PointInfo, error) {
	for _, p := range slices.Backward(points) {
		oldEnough := by.At.IsZero() || !p.Time().After(by.At)
		chosenByTime := by.Point == "" && !p.Partial && oldEnough
		if chosenByTime || p.Name() == by.Point {
			return p, nil
		}
	}
	switch {
	case len(points) == 0:
		return PointInfo{}, errors.New("the object store has no recovery points: check object.storage.url, including its prefix")
	case by.Point != "":
		return PointInfo{}, fmt.Errorf("there is no recovery point %q: see `barnabas backup list`", by.Point)
	case !by.At.IsZero():
		return PointInfo{}, fmt.Errorf("there is no complete recovery point at or before %s: see `barnabas backup list`", by.At.UTC().Format(time.RFC3339))
	}
	return PointInfo{}, fmt.Errorf("all recovery points are partial: to use the newest one anyway, pass %s",
		shell.Option("--at", points[len(points)-1].Name()))
}
