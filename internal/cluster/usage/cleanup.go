package usage

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Kinds of objects that a cleanup deletes.
const (
	TransactionalIDs = "transactional-ids"
	Groups           = "groups"
	Znodes           = "znodes"
)

// Cleaner is implemented by a node that serves POST /v1/cluster/cleanup.
type Cleaner interface {
	Cleanup(context.Context, Cleanup) (Cleaned, error)
}

// Cleanup selects unused objects for deletion.
type Cleanup struct {
	Kind   string `json:"kind"`
	Match  string `json:"match"` // see Selects; for Znodes, the path whose descendants are selected
	IdleMs int64  `json:"idleMs"`
	DryRun bool   `json:"dryRun"`
}

// Validate rejects an incomplete request.
func (c Cleanup) Validate() error {
	switch {
	case c.Kind != TransactionalIDs && c.Kind != Groups && c.Kind != Znodes:
		return fmt.Errorf("unknown kind %q: use %s, %s or %s", c.Kind, TransactionalIDs, Groups, Znodes)
	case c.Match == "":
		return errors.New("the prefix is empty: `barnabas cluster doctor` names the largest users")
	case c.Kind == Znodes && !strings.HasPrefix(c.Match, "/"):
		return fmt.Errorf("%q is not a znode path: begin it with a slash", c.Match)
	case c.IdleMs <= 0:
		return errors.New("the idle time must be at least 1 ms")
	}
	return nil
}

// Cleaned is the outcome of a Cleanup.
type Cleaned struct {
	Deleted  int      `json:"deleted"`  // in a dry run, those that would be
	Kept     int      `json:"kept"`     // matching objects that are in use or protected
	Examples []string `json:"examples"` // the first of those selected for deletion
	More     bool     `json:"more"`     // time ran out, and the request should be repeated
}
