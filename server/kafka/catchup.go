package kafka

import (
	"context"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka forwards administrative changes to its controller. Here the broker that receives one
// authorizes and validates it, so it must first apply every change that any broker has acknowledged,
// including a new ACL. That writes nothing to the metadata log.

// readBarrier lets concurrent requests share calls of Deps.CatchUp, each of which costs a round trip to a quorum.
type readBarrier struct {
	running   chan struct{} // holds a token during a call
	started   atomic.Uint64 // number of the latest call
	succeeded uint64        // number of the latest successful call; guarded by running
}

// catchUp waits until the local view has every change that was acknowledged before the call.
func (b *broker) catchUp(ctx context.Context, limit time.Duration) error {
	defer waiting(ctx)()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tooEarly := b.barrier.started.Load() // calls up to this one may precede such a change
	select {
	case b.barrier.running <- struct{}{}:
		defer func() { <-b.barrier.running }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if b.barrier.succeeded > tooEarly { // a call that began after this one arrived has covered it
		return nil
	}
	number := b.barrier.started.Add(1)
	if err := b.deps.CatchUp(ctx); err != nil {
		return err
	}
	b.barrier.succeeded = number
	return nil
}

// readCatchUpWait limits catchUp for requests that are served from the local view if it fails.
const readCatchUpWait = 3 * time.Second

// trailsController reports whether another node is the controller, and is reachable.
func (b *broker) trailsController() bool {
	controller, _ := b.deps.Views.View().Controller()
	return controller != b.cfg.ID && b.deps.CatchUp != nil && b.holdsLease()
}

// holdsLease does not wait: under a canceled context, InTouch succeeds only if the lease is held already.
func (b *broker) holdsLease() bool {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	return b.deps.InTouch == nil || b.deps.InTouch(noWait) == nil
}

// changesMetadata reports whether req is an administrative change that any broker accepts.
func changesMetadata(req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest, *kmsg.DeleteTopicsRequest, *kmsg.CreatePartitionsRequest,
		*kmsg.ElectLeadersRequest, *kmsg.AlterPartitionAssignmentsRequest,
		*kmsg.AlterConfigsRequest, *kmsg.AlterClientQuotasRequest,
		*kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest, *kmsg.AlterUserSCRAMCredentialsRequest,
		*kmsg.CreateDelegationTokenRequest, *kmsg.RenewDelegationTokenRequest, *kmsg.ExpireDelegationTokenRequest,
		*kmsg.UpdateFeaturesRequest, *kmsg.UnregisterBrokerRequest, *kmsg.UnregisterControllerRequest:
		return true
	case *kmsg.IncrementalAlterConfigsRequest: // log levels are local, and must be adjustable without a quorum
		return slices.ContainsFunc(req.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) bool {
			return r.ResourceType != kmsg.ConfigResourceTypeBrokerLogger
		})
	}
	return false
}

// onCurrentMetadata makes the completion of a request that Kafka's controller would serve begin with
// catchUp. It returns other completions unchanged.
func (b *broker) onCurrentMetadata(req kmsg.Request, t completion) completion {
	// This request changes nothing, so it is served from the local view if catchUp fails.
	if kmsg.Key(req.Key()) == kmsg.ListPartitionReassignments {
		return completion{run: func(ctx context.Context) kmsg.Response {
			if b.trailsController() {
				_ = b.catchUp(ctx, readCatchUpWait)
			}
			return t.run(ctx)
		}}
	}
	if b.deps.CatchUp == nil || !changesMetadata(req) {
		return t
	}
	var timeoutMs int32
	if timed, ok := req.(kmsg.TimeoutRequest); ok {
		timeoutMs = timed.Timeout()
	}
	return completion{run: func(ctx context.Context) kmsg.Response {
		err := b.catchUp(ctx, commandWait(timeoutMs))
		if err == nil {
			return t.run(ctx)
		}
		// With a canceled context the handler proposes nothing, and only lays out the response. None
		// of its results can be trusted, not even that there is nothing to change.
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		resp := t.run(canceled)
		failAll(
			reflect.ValueOf(resp),
			faultOf(kerr.RequestTimedOut,
				"the change was not made, because this broker cannot reach the metadata quorum ("+err.Error()+"); retry, or run `barnabas cluster doctor`"),
		)
		return resp
	}}
}

// failAll sets every error code and error message in a response.
func failAll(v reflect.Value, f *fault) {
	switch v.Kind() {
	case reflect.Pointer:
		failAll(v.Elem(), f)
	case reflect.Slice:
		for i := range v.Len() {
			failAll(v.Index(i), f)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			switch field := v.Field(i); v.Type().Field(i).Name {
			case "ErrorCode":
				field.SetInt(int64(f.code))
			case "ErrorMessage":
				field.Set(reflect.ValueOf(f.message()))
			default:
				failAll(field, f)
			}
		}
	}
}
