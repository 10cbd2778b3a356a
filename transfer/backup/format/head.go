package format

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	// HeadKey is the key of the Head.
	HeadKey = "head"

	headKind Kind = "head"
)

// ErrShortListing means that the store omitted an existing object from a listing.
var ErrShortListing = errors.New("the store's listings are incomplete")

// ShortListing returns an ErrShortListing that names an omitted object.
func ShortListing(key string) error {
	return fmt.Errorf("%w, so nothing is deleted (%s exists, but is not listed): "+
		"in a versioned bucket, remove noncurrent versions and delete markers, or else move the backup to another store", ErrShortListing, key)
}

// Head names the retained points and their writer, so that neither depends on a listing. The owner
// overwrites it after it writes a point and before it deletes one. It may lack the newest points,
// because a write can fail or arrive late, and because version 0.3.0 does not maintain it.
type Head struct {
	Generation int64  `json:"generation"`
	ClusterID  string `json:"clusterId"`
	// Writer and Sequence are committed to the owner's metadata before the head is written. A cluster
	// whose metadata lacks them has diverged from the writer.
	Writer   string `json:"writer"`
	Sequence uint64 `json:"sequence"`
	// Addresses are the advertised addresses of the owner's nodes, sorted.
	Addresses []string    `json:"addresses,omitempty"`
	PollMs    int64       `json:"pollMs"` // how often the owner looks for a challenge
	Points    []PointInfo `json:"points"` // oldest first
}

// ReadHead returns the head, or the zero Head if it is missing or corrupt.
func ReadHead(ctx context.Context, s store.Store) (Head, error) {
	h, err := read[Head](ctx, s, headKind, HeadKey)
	if IsLost(err) {
		return Head{}, nil
	} else if err != nil {
		return Head{}, err
	}
	return *h, nil
}

// WriteHead replaces the head.
func WriteHead(ctx context.Context, s store.Store, h Head) error {
	return write(ctx, s, headKind, HeadKey, h)
}

// ListPoints returns the points of all generations, oldest round first. It includes those that only
// the head names, so a short listing hides none, and reading a lost one fails.
func ListPoints(ctx context.Context, s store.Store) ([]PointInfo, error) {
	listed, err := listedPoints(ctx, s)
	if err != nil {
		return nil, err
	}
	head, err := ReadHead(ctx, s)
	if err != nil {
		return nil, err
	}
	return MergePoints(listed, head.Points...), nil
}

// ExistingPoints returns the listed points, oldest round first. It returns ErrShortListing if a
// known point exists but is not among them.
func ExistingPoints(ctx context.Context, s store.Store, known []PointInfo) ([]PointInfo, error) {
	listed, err := listedPoints(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, p := range known {
		if _, found := slices.BinarySearchFunc(listed, p, comparePoints); found {
			continue
		}
		if exists, err := store.Exists(ctx, s, p.Key(), 0); err != nil {
			return nil, err
		} else if exists {
			return nil, ShortListing(p.Key())
		}
	}
	return listed, nil
}

func listedPoints(ctx context.Context, s store.Store) (points []PointInfo, err error) {
	err = s.List(ctx, PointPrefix, func(o store.Object) error {
		if p, ok := ParsePointKey(o.Key); ok {
			points = append(points, p)
		}
		return nil
	})
	return MergePoints(points), err
}

// MergePoints returns a new slice with each of the points once, oldest round first.
func MergePoints(points []PointInfo, more ...PointInfo) []PointInfo {
	all := slices.Concat(points, more)
	slices.SortFunc(all, comparePoints)
	return slices.Compact(all)
}

func comparePoints(a, b PointInfo) int {
	return cmp.Or(a.Round.Compare(b.Round), cmp.Compare(a.TimeMs, b.TimeMs))
}
