// Package claim records which cluster may write to a prefix. Each owner creates the next
// generations/N with a conditional write, and the highest generation wins. Claims are never deleted.
//
// A prefix is the part of a bucket or directory that object.storage.url names. The head (format.Head) repeats
// the owner's generation, so that a short listing cannot hide it. A metadata recovery is `barnabas cluster
// recover`: the result keeps the cluster ID, and has a higher Claim.Recovery.
package claim

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	prefix             = "generations/"
	kind   format.Kind = "claim"
)

// Claim is the ownership of one generation. The zero Claim describes an unused prefix.
type Claim struct {
	Generation int64  `json:"generation"`
	ClusterID  string `json:"clusterId"`
	// Owner is a random token that is also in the owner's metadata. It is "" if the claim's object
	// is lost, and the other fields were inferred from the head or the newest point.
	Owner string `json:"owner"`
	// Recovery is the Raft index of the owner's last metadata recovery. It distinguishes a cluster
	// from a copy that was recovered from its metadata.
	Recovery id.Index `json:"recovery,omitempty"`
	// Since is the first generation whose points this one continues.
	Since    int64 `json:"since"`
	TakeOver bool  `json:"takeOver,omitempty"` // made by a cluster restore
	// Reclaimed means that `backup take-over` made the claim. It continues the owner's own last point.
	Reclaimed bool `json:"reclaimed,omitempty"`
}

func key(generation int64) string { return prefix + strconv.FormatInt(generation, 10) }

// Latest returns the claim of the highest generation, which is at least that of the head.
func Latest(ctx context.Context, s store.Store, head format.Head) (Claim, error) {
	highest := head.Generation
	err := s.List(ctx, prefix, func(o store.Object) error {
		if n, err := strconv.ParseInt(strings.TrimPrefix(o.Key, prefix), 10, 64); err == nil && key(n) == o.Key {
			highest = max(highest, n)
		}
		return nil
	})
	if err != nil {
		return Claim{}, err
	}
	if highest > 0 {
		if c, err := read(ctx, s, highest); !format.IsLost(err) {
			return c, err
		}
		if highest == head.Generation {
			return Claim{Generation: highest, ClusterID: head.ClusterID}, nil
		}
	}
	return infer(ctx, s, highest)
}

func read(ctx context.Context, s store.Store, generation int64) (Claim, error) {
	data, err := s.Get(ctx, key(generation))
	if err != nil {
		return Claim{}, err
	}
	c, err := format.Decode[Claim](kind, data)
	if err != nil {
		return Claim{}, &format.ObjectError{Key: key(generation), Err: err}
	}
	return *c, nil
}

// infer protects existing points when the claim is corrupt or, if generation is 0, missing.
func infer(ctx context.Context, s store.Store, generation int64) (Claim, error) {
	points, err := format.ListPoints(ctx, s)
	if err != nil || len(points) == 0 || points[len(points)-1].Round.Generation < generation {
		return Claim{Generation: generation}, err
	}
	p, err := format.ReadPoint(ctx, s, points[len(points)-1].Key())
	if err != nil {
		return Claim{}, err
	}
	return Claim{Generation: p.Round.Generation, ClusterID: p.ClusterID}, nil
}

// Create stores a claim, after verifying that the store enforces conditional writes.
func Create(ctx context.Context, s store.Store, c Claim) error {
	data, err := format.Encode(kind, c)
	if err == nil {
		err = store.Probe(ctx, s)
	}
	if err == nil {
		err = s.Create(ctx, key(c.Generation), data)
	}
	if errors.Is(err, store.ErrExists) {
		return fmt.Errorf("another cluster has just claimed generation %d of this prefix: give each cluster its own object.storage.url", c.Generation)
	}
	return err
}

// WasHeld reports whether the claim of self's generation was made by self's cluster.
func WasHeld(ctx context.Context, s store.Store, self Claim) (bool, error) {
	c, err := read(ctx, s, self.Generation)
	if format.IsLost(err) {
		return false, nil
	}
	return c.ClusterID == self.ClusterID, err
}

// Check verifies that s is the store in which the controller found c.
func Check(ctx context.Context, s store.Store, c Claim) error {
	found, err := read(ctx, s, c.Generation)
	if errors.Is(err, store.ErrNotFound) || err == nil && found != c {
		return errors.New("this node and the controller see different object stores: set the same object.storage.url on every node; a file:// directory must be shared by all of them")
	}
	return err
}
