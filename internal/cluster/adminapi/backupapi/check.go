package backupapi

import (
	"errors"
	"fmt"
)

// Check validates a request. A field that the action would ignore, such as dryRun, is an error.
func (r Request) Check(action Action) error {
	// used gets only the fields that the action reads, so it differs from r if any other is set.
	var used Request
	switch action {
	case List, Create:
	case TakeOver:
		used = Request{Force: r.Force}
	case Verify:
		used = Request{Selector: r.Selector, Repair: r.Repair, Cursor: r.Cursor}
	case RestoreCluster:
		if r.TakeOver == r.Drill {
			return errors.New("choose either --take-over, to replace the original cluster, or --drill, to leave it undisturbed")
		}
		if r.Force && r.Drill {
			return errors.New("--force applies only to --take-over")
		}
		used = Request{Selector: r.Selector, TakeOver: r.TakeOver, Force: r.Force, Drill: r.Drill, SkipCorrupt: r.SkipCorrupt, DryRun: r.DryRun}
	case RestoreTopic:
		if r.Topic == "" {
			return errors.New("the topic name is empty")
		}
		used = Request{Selector: r.Selector, Topic: r.Topic, As: r.As, SkipCorrupt: r.SkipCorrupt, WithOffsets: r.WithOffsets, DryRun: r.DryRun}
	case Release:
		used = Request{Point: r.Point, DryRun: r.DryRun}
	case Progress:
		used = Request{Topic: r.Topic}
	default:
		return fmt.Errorf("unknown action %q", action)
	}
	if r != used {
		return fmt.Errorf("the request has a field that does not apply to %s", action)
	}
	if r.Point != "" && !r.At.IsZero() {
		return errors.New("select a recovery point either by name or by time")
	}
	return nil
}

// Answers reports whether a response has the fields that an action always returns.
func (r *Response) Answers(action Action) bool {
	switch action {
	case Verify:
		return r.Point != nil && r.Verification != nil
	case RestoreCluster, RestoreTopic, Progress:
		return r.Restore != nil
	}
	return true
}
