package livereset

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// Send delivers a request to a broker. failures counts the steps that have failed so far: the sender should choose
// another broker when it changes.
type Send func(ctx context.Context, failures int, req *kmsg.OffsetCommitRequest) (*kmsg.OffsetCommitResponse, error)

// StepTimeout exceeds what a broker needs for a step while another broker hangs.
const StepTimeout = 15 * time.Second

// checkAttempts limits how often Check asks. Of three brokers, it then tries each.
const checkAttempts = 3

// pollInterval is the pause before a step is repeated.
const pollInterval = 200 * time.Millisecond

// transientError is the failure of a step that may succeed if it is repeated, and that may have taken effect.
type transientError struct{ error }

func (e transientError) Unwrap() error { return e.error }

func isTransient(err error) bool {
	_, is := errors.AsType[transientError](err)
	return is
}

// asker sends the steps of one reset.
type asker struct {
	reset    Reset
	send     Send
	failures int
}

func (a *asker) ask(ctx context.Context, step Step) (*Response, error) {
	ctx, cancel := context.WithTimeout(ctx, StepTimeout)
	defer cancel()
	req := &Request{Reset: a.reset, Step: step}
	answer, err := a.send(ctx, a.failures, req.Commit())
	if err != nil {
		a.failures++
		return nil, transientError{err}
	}
	resp, err := req.Result(answer)
	if err != nil {
		a.failures++
	}
	return resp, err
}

// Result returns the Response in a broker's answer to r. A missing permission is reported as a *kerr.Error.
func (r *Request) Result(answer *kmsg.OffsetCommitResponse) (*Response, error) {
	data := Field(&answer.UnknownTags)
	if data == nil {
		return nil, errors.New("the broker cannot reset a running group: upgrade the cluster, or stop the group and reset it then")
	}
	resp := new(Response)
	err := json.Unmarshal(data, resp)
	switch {
	case err != nil:
		return nil, fmt.Errorf("malformed response: %w", err)
	case resp.Code != 0:
		return nil, kerr.ErrorForCode(resp.Code)
	case resp.Refusal != "":
		return nil, errors.New(resp.Refusal)
	case resp.Retry != "":
		return nil, transientError{errors.New(resp.Retry)}
	case len(resp.Partitions) != len(r.Targets):
		return nil, fmt.Errorf("malformed response: %d partitions for %d offsets", len(resp.Partitions), len(r.Targets))
	}
	return resp, nil
}

// Check returns what Run would do, or why it would refuse. It changes nothing.
func (r Reset) Check(ctx context.Context, send Send) (*Response, error) {
	a := asker{reset: r, send: send}
	for {
		resp, err := a.ask(ctx, StepCheck)
		if !isTransient(err) || a.failures >= checkAttempts {
			return resp, err
		}
	}
}

// Run resets the offsets, and waits until the group has fetched at each of them. After wait, it starts no further
// step. Without an error the offsets are set, and Outcome.Err says whether the group has followed.
func (r Reset) Run(ctx context.Context, send Send, wait time.Duration) (*Outcome, error) {
	deadline := time.Now().Add(wait)
	a := asker{reset: r, send: send}
	applied, err := a.apply(ctx, deadline)
	if err != nil {
		return nil, err
	}
	o := newOutcome(r, applied)
	for !o.isDecided() && time.Now().Before(deadline) {
		if !clock.Sleep(ctx, pollInterval) {
			break
		}
		resp, err := a.ask(ctx, StepObserve)
		o.unobserved = err
		if err == nil {
			o.observe(resp, time.Now())
		}
	}
	return o, nil
}

// apply repeats the reset until its result is known. Applying it twice only repeats some records.
func (a *asker) apply(ctx context.Context, deadline time.Time) (*Response, error) {
	for {
		resp, err := a.ask(ctx, StepApply)
		if !isTransient(err) {
			return resp, err
		}
		clock.Sleep(ctx, pollInterval)
		if ctx.Err() != nil || !time.Now().Before(deadline) {
			return nil, fmt.Errorf("the reset may or may not have been applied, so check the group's offsets: %w", cmp.Or(ctx.Err(), err))
		}
	}
}
