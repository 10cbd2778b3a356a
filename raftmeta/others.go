package raftmeta

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

const othersFile = "others"

// reach is how far a node has come. No part of it ever goes back, unless its directory did.
type reach struct {
	Lives  uint64 `json:"lives,omitempty"` // what was known of an earlier one counts no more
	Starts uint64 `json:"starts"`          // of the node, the present one included
	Run    uint64 `json:"run"`             // a random name of the present one: a directory put back counts the same number again
	Term   uint64 `json:"term"`
	Index  uint64 `json:"index"` // of a committed entry that it has on its disk
	Of     uint64 `json:"of"`    // the term of that entry
}

// lacks says what a node that is at r has forgotten of o, which it told somebody; empty if nothing.
func (r reach) lacks(o reach) string {
	switch {
	case o.Lives < r.Lives:
		return ""
	case o.Lives > r.Lives:
		return "an accepted data loss"
	case o.Starts > r.Starts || o.Starts == r.Starts && o.Run != r.Run:
		return fmt.Sprintf("start number %d", o.Starts)
	case o.Term > r.Term:
		return fmt.Sprintf("term %d", o.Term)
	case o.Index > r.Index:
		return fmt.Sprintf("entry %d", o.Index)
	}
	return ""
}

// with is the furthest of both.
func (r reach) with(o reach) reach {
	if o.Lives != r.Lives {
		if o.Lives > r.Lives {
			return o
		}
		return r
	}
	if o.Starts >= r.Starts {
		r.Starts, r.Run = o.Starts, o.Run
	}
	if o.Index > r.Index {
		r.Index, r.Of = o.Index, o.Of
	}
	r.Term = max(r.Term, o.Term)
	return r
}

// others is what this node remembers of how far the others have come: for them, since their own disks may go back.
type others struct {
	mu   sync.Mutex
	file *twin
	of   map[id.DirectoryID]reach
}

// openOthers opens dir's file. A damaged one begins anew: nothing of this node's own is in it.
func openOthers(fs vfs.FS, dir string) (*others, error) {
	o := &others{of: map[id.DirectoryID]reach{}}
	var value []byte
	var err error
	if o.file, value, err = openTwin(fs, filepath.Join(dir, othersFile), mustJSON(o.of)); errors.Is(err, errTwinDamaged) {
		return o, nil
	} else if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(value, &o.of); err != nil {
		return nil, errors.Join(fmt.Errorf("raftmeta: %s: %w", othersFile, err), o.file.close())
	}
	return o, nil
}

// told notes how far a node says that it is, and returns what was known before. A new start or term is durable when it returns.
func (o *others) told(who id.DirectoryID, now reach) (before reach, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before = o.of[who]
	next := before.with(now)
	if next == before {
		return before, nil
	}
	o.of[who] = next
	return before, o.file.write(mustJSON(o.of), next.Starts != before.Starts || next.Run != before.Run || next.Term != before.Term)
}

// forget begins anew.
func (o *others) forget() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.of)
	return o.file.write(mustJSON(o.of), true)
}

func (o *others) remembered(who id.DirectoryID) reach {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.of[who]
}

func (o *others) names() []id.DirectoryID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Sorted(maps.Keys(o.of))
}

func (o *others) close() error { return o.file.close() }
