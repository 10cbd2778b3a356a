package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Divide splits an offset commit or deletion into independent commands with the same combined
// effect, and returns nil for other commands. Cut is unsuitable for offsets: a multi-part command
// applies with its last part, so it would overwrite later commits that overtook it.
func Divide(c *statepb.Command) []*statepb.Command {
	var pieces []*statepb.Command
	add := func() *statepb.Command {
		p := &statepb.Command{Version: c.Version, Level: c.Level, Origin: c.Origin}
		pieces = append(pieces, p)
		return p
	}
	switch b := c.Body.(type) {
	case *statepb.Command_CommitOffsets:
		o := b.CommitOffsets
		for items := range runs(o.Items) {
			add().Body = &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{
				Group:      o.Group,
				Member:     o.Member,
				Generation: o.Generation,
				By:         o.By,
				From:       o.From,
				Instance:   o.Instance,
				NoEpochs:   o.NoEpochs,
				NotSince:   o.NotSince,
				Items:      items,
			}}
		}
	case *statepb.Command_DeleteOffsets:
		o := b.DeleteOffsets
		for items := range runs(o.Items) {
			add().Body = &statepb.Command_DeleteOffsets{DeleteOffsets: &statepb.DeleteOffsets{
				Group:        o.Group,
				GroupVersion: o.GroupVersion,
				Items:        items,
			}}
		}
	case *statepb.Command_SetShareOffsets:
		o := b.SetShareOffsets
		forget := o.Forget // only in the first piece
		for items := range runs(o.Offsets) {
			add().Body = &statepb.Command_SetShareOffsets{SetShareOffsets: &statepb.SetShareOffsets{
				Group:   o.Group,
				Offsets: items,
				Forget:  forget,
			}}
			forget = nil
		}
	}
	return pieces
}

// runs splits items into slices of about partSize bytes.
func runs[T proto.Message](items []T) func(func([]T) bool) {
	return func(yield func([]T) bool) {
		for len(items) > 0 {
			n := 0
			for size := 0; n < len(items) && size < partSize; n++ {
				size += proto.Size(items[n])
			}
			if !yield(items[:n]) {
				return
			}
			items = items[n:]
		}
	}
}

// Joined merges the results of a divided command. It has a part per offset unless all pieces had
// the same outcome.
func Joined(pieces []*statepb.Command, came []Settled) *statepb.Result {
	last, alike := came[len(came)-1].Result, true
	var parts []*statepb.Result
	for i, s := range came {
		r := s.Result
		if r.Code == statepb.Code_STALE_TERM || r.Code != statepb.Code_OK && pieces[i].GetCommitOffsets() == nil {
			return r // the proposer decides again
		}
		alike = alike && r.Parts == nil && r.Code == last.Code
		if r.Parts != nil {
			parts = append(parts, r.Parts...)
		} else {
			parts = append(parts, slices.Repeat([]*statepb.Result{r}, len(pieces[i].GetCommitOffsets().GetItems()))...)
		}
	}
	if alike {
		return last
	}
	return &statepb.Result{Index: last.Index, Zxid: last.Zxid, Parts: parts}
}
