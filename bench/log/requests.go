package main

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// This file has what the workloads share that send requests of fixed versions, one at a time on each
// connection, so that both systems get the same bytes.

// call sends a request and returns its response, unless that has an error code anywhere.
func call[R kmsg.Response](c *conn, req kmsg.Request) (resp R, err error) {
	err = c.send(req)
	if err != nil {
		return resp, err
	}
	return response[R](c, req)
}

// response is the second half of call.
func response[R kmsg.Response](c *conn, req kmsg.Request) (R, error) {
	resp := req.ResponseKind().(R)
	err := c.receive(resp)
	if err == nil {
		err = firstError(reflect.ValueOf(resp).Elem())
	}
	if err != nil {
		return resp, fmt.Errorf("%s v%d: %w", kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	return resp, nil
}

// succeed is call for a response that has nothing else to verify.
func (c *conn) succeed(req kmsg.Request) error {
	_, err := call[kmsg.Response](c, req)
	return err
}

// firstError returns the first error code in a part of a response, at any depth.
func firstError(v reflect.Value) (err error) {
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := 0; i < v.Len() && err == nil; i++ {
			err = firstError(v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for i := 0; i < v.NumField() && err == nil; i++ {
			field := v.Field(i)
			if field.Kind() == reflect.Int16 && field.Int() != 0 && v.Type().Field(i).Name == "ErrorCode" {
				return kerr.ErrorForCode(int16(field.Int()))
			}
			err = firstError(field)
		}
	}
	return err
}

// expect returns an error unless a figure of a response is as expected.
func expect[N int | int32 | int64](what string, got, want N) error {
	if got != want {
		return fmt.Errorf("%s: got %d, want %d", what, got, want)
	}
	return nil
}

// eventually repeats an attempt until it succeeds. It is for preparations, which brokers complete in the background.
func eventually(ctx context.Context, attempt func() error) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// withConn makes a step of a function that needs a connection to the first broker, which leads all
// partitions of a pinned topic. All connections that were dialled with ctx are closed afterwards.
func withConn(f func(ctx context.Context, b *bench, s *side, c *conn) (result, error)) step {
	return func(ctx context.Context, b *bench, s *side) (result, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		c, err := s.dial(ctx, s.Brokers[0])
		if err != nil {
			return result{}, err
		}
		return f(ctx, b, s, c)
	}
}

// preparation is withConn for a step that is not measured.
func preparation(f func(ctx context.Context, s *side, c *conn) error) step {
	return withConn(func(ctx context.Context, _ *bench, s *side, c *conn) (result, error) { return result{}, f(ctx, s, c) })
}

func (s system) dial(ctx context.Context, addr string) (*conn, error) {
	return topic{tls: s.TLS}.dial(ctx, addr)
}

// loop has each client repeat op for one round, and returns the sum of the operations that op reports.
func (b *bench) loop(clients int, op func(client int) (int, error)) (int64, error) {
	var total atomic.Int64
	_, err := measure.ClosedLoop(clients, b.length, func(client int) error {
		n, err := op(client)
		total.Add(int64(n))
		return err
	})
	return total.Load(), err
}

// repeat measures loop.
func (b *bench) repeat(s *side, clients int, op func(client int) (int, error)) (result, error) {
	return s.metered(func() (int64, error) { return b.loop(clients, op) })
}

// ask measures one client that repeats a request. verify checks each response for more than error codes.
func ask[R kmsg.Response](b *bench, s *side, c *conn, req kmsg.Request, verify func(R) error) (result, error) {
	return b.repeat(s, 1, func(int) (int, error) {
		resp, err := call[R](c, req)
		if err != nil {
			return 0, err
		}
		return 1, verify(resp)
	})
}

// sequence returns the numbers of n partitions.
func sequence(n int32) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}
