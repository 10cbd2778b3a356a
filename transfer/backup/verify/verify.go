// Package verify downloads everything that a recovery point references, and reports missing
// objects, corrupt objects and gaps between offsets. It never writes to the store.
//
// A verification is a series of short steps. The client holds the cursor between them, so it
// survives a change of controller. A Checker is the cheaper counterpart that runs periodically.
//
// A point references a metadata snapshot and one chain per partition. A chain is a manifest, which lists
// segment objects directly or through pages, and a tail of blocks in packs. A tier row is a partition's entry
// in the metadata that names the manifest of its remote records. An object is lost if it is missing or
// corrupt. A suspect is an object that is known to be lost or that a broker has failed to read.
package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// stepTime is the time after which a step starts no further object.
const stepTime = 5 * time.Second

// cursor is the position at which a verification resumes.
type cursor struct {
	point  string
	chain  int // index among the partitions of all topics
	offset id.Offset
}

const cursorFormat = "%d:%d:%s"

var errCursor = errors.New("the cursor is not from a previous response: start the verification again")

func (c cursor) String() string { return fmt.Sprintf(cursorFormat, c.chain, c.offset, c.point) }

func parseCursor(text string) (c cursor, err error) {
	if _, err := fmt.Sscanf(text, cursorFormat, &c.chain, &c.offset, &c.point); err != nil || c.chain < 0 {
		return cursor{}, errCursor
	}
	return c, nil
}

// Step verifies the next part of a point, and returns Point and Verification. A failure of the
// store is an error, not a problem of the point. Acting on req.Repair is left to the caller.
func Step(ctx context.Context, s store.Store, req backupapi.Request) (*backupapi.Response, error) {
	info, from, err := locate(ctx, s, req)
	if err != nil {
		return nil, err
	}
	result, err := newScan(s, time.Now().Add(stepTime)).run(ctx, info.Key(), from)
	if err != nil {
		return nil, err
	}
	if len(result.Problems) > 0 {
		if err := checkRetained(ctx, s, info); err != nil {
			return nil, err
		}
	}
	return &backupapi.Response{Point: new(info.API()), Verification: result}, nil
}

// locate returns the point and the position in it. A cursor overrides the selector, which may
// match a newer point by now.
func locate(ctx context.Context, s store.Store, req backupapi.Request) (format.PointInfo, cursor, error) {
	if req.Cursor != "" {
		from, err := parseCursor(req.Cursor)
		info, ok := format.ParsePointKey(format.PointPrefix + from.point)
		if !ok {
			err = errCursor
		}
		return info, from, err
	}
	points, err := format.ListPoints(ctx, s)
	if err != nil {
		return format.PointInfo{}, cursor{}, err
	}
	info, err := format.Select(points, req.Selector)
	return info, cursor{point: info.Name()}, err
}

// checkRetained fails if garbage collection has deleted the point, which explains missing objects.
func checkRetained(ctx context.Context, s store.Store, info format.PointInfo) error {
	points, err := format.ListPoints(ctx, s)
	if err == nil && !slices.Contains(points, info) {
		return fmt.Errorf("recovery point %s expired during the verification: choose another from `barnabas backup list`", info.Name())
	}
	return err
}
