// Package audit connects the history of administrative changes, which the metadata keeps, to a node's log and to
// its readers (docs/dev/design/audit.md).
package audit

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Recorder logs the changes whose requests this node has taken. It is safe for concurrent use.
type Recorder struct {
	raft *raftmeta.Node
	log  *slog.Logger
}

// NewRecorder returns a Recorder, which has no state of its own.
func NewRecorder(raft *raftmeta.Node, log *slog.Logger) Recorder {
	return Recorder{raft, log.With("component", "changes")}
}

// Applied receives each update of the metadata, and logs the changes in it that this node has proposed.
func (r Recorder) Applied(u raftmeta.Update) {
	for _, recorded := range u.Recorded {
		if r.raft.Proposer.Signed(recorded) {
			for _, part := range recorded.Parts() {
				r.logEntry(part)
			}
		}
	}
}

const (
	// recordWait is how long a response waits for its change to be stored. The command stays queued after that.
	recordWait = time.Second
	// changesPerCommand keeps a command below the size limit of a Raft entry.
	changesPerCommand = 16
)

// Record adds changes that are no commands, such as trims, to the log and the history. They have already been made
// by the author of ctx, so Record continues when that client has gone.
func (r Recorder) Record(ctx context.Context, changes ...*statepb.AuditChange) {
	by := author.Describe(ctx)
	var bounded []*statepb.AuditChange
	for _, c := range changes {
		c = state.BoundedChange(c)
		bounded = append(bounded, c)
		r.logEntry(&state.AuditEntry{Author: by, Change: c})
	}
	if r.raft.View().Level() < state.AuditLevel {
		return
	}
	for some := range slices.Chunk(bounded, changesPerCommand) {
		if err := r.store(ctx, some); err != nil {
			r.log.Warn("the history of changes may lack some that were just logged", "error", err)
			return
		}
	}
}

func (r Recorder) store(ctx context.Context, changes []*statepb.AuditChange) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordWait)
	defer cancel()
	res, err := r.raft.Proposer.Propose(ctx, &statepb.Command{
		Level: state.AuditLevel,
		Body:  &statepb.Command_RecordChanges{RecordChanges: &statepb.RecordChanges{Changes: changes}},
	})
	if err == nil && res.Code != statepb.Code_OK {
		return errors.New(res.Text)
	}
	return err
}

// logEntry writes the one form of line that collectors parse.
func (r Recorder) logEntry(e *state.AuditEntry) {
	c := describe(e, true)
	r.log.Info("administrative change", "principal", c.Principal, "address", c.Address, "client", c.Client, "port", c.Port,
		"action", c.Action, "resourceType", c.ResourceType, "resource", c.Resource, "topic", c.Topic,
		"values", c.Values, "omitted", c.Omitted)
}

func describe(e *state.AuditEntry, withSettings bool) adminapi.Change {
	c := adminapi.Change{
		Time:         time.UnixMilli(e.WallMs).UTC(),
		Principal:    e.Author.GetPrincipal(),
		Address:      e.Author.GetHost(),
		Client:       e.Author.GetClient(),
		Port:         e.Author.GetPort(),
		Action:       e.Change.Action,
		ResourceType: e.Change.ResourceType,
		Resource:     e.Change.Resource,
		Topic:        e.Change.Topic,
		Values:       adminapi.ChangedValues{},
		Omitted:      int(e.Change.Omitted),
	}
	for _, v := range e.Change.Values {
		if withSettings || !v.Setting {
			c.Values = append(c.Values, adminapi.ChangedValue{Name: v.Name, Old: v.Old, New: v.New})
		}
	}
	return c
}
