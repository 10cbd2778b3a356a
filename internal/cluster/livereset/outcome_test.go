package livereset

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// scripted responds with each response in turn, and then repeats the last. nil stands for a lost connection.
func scripted(responses ...*Response) Send {
	return func(context.Context, int, *kmsg.OffsetCommitRequest) (*kmsg.OffsetCommitResponse, error) {
		next := responses[0]
		if len(responses) > 1 {
			responses = responses[1:]
		}
		if next == nil {
			return nil, errors.New("connection lost")
		}
		resp := kmsg.NewPtrOffsetCommitResponse()
		next.AddTo(resp)
		return resp, nil
	}
}

func at(index id.Index, p Partition) *Response {
	return &Response{Index: index, Partitions: []Partition{p}}
}

func TestSuccessNeedsTheNewHoldersFetchAtTheOffset(t *testing.T) {
	applied := at(10, Partition{Holder: "old"})
	taken := func(r ...Reader) *Response { return at(30, Partition{Holder: "new", Since: 20, Readers: r}) }
	for name, test := range map[string]struct {
		responses []*Response
		state     State
		problem   string
	}{
		"moved there":       {[]*Response{applied, nil, taken(Reader{Below: 15, Arrived: 19, At: 19, Last: 19})}, Fetched, ""},
		"was there":         {[]*Response{nil, {Retry: "busy"}, applied, taken(Reader{Arrived: 5, At: 21, Last: 21})}, Fetched, ""},
		"evicted one there": {[]*Response{applied, taken(Reader{Arrived: 5, At: 15, Last: 15})}, NotFetched, "new has the partition"},
		"there before":      {[]*Response{applied, taken(Reader{Arrived: 5, At: 5, Last: 25, Offset: 9})}, OwnPosition, "new keeps its own position, and fetches at offset 9"},
		"passed it":         {[]*Response{applied, taken(Reader{Below: 20, Arrived: 20, At: 20, Last: 20, Offset: 7})}, OwnPosition, "has fetched below offset 7"},
		"another group there": {[]*Response{applied, taken(Reader{Arrived: 5, At: 21, Last: 21}),
			taken(Reader{Arrived: 5, At: 21, Last: 21}, Reader{Below: 22, Last: 22, Offset: 3})}, OwnPosition, "fetches at offset 3"},
		"no holder":           {[]*Response{applied, at(30, Partition{Holder: "old", Readers: []Reader{{Arrived: 15}}})}, NotTaken, "held by old"},
		"outdated broker":     {[]*Response{applied, at(9, Partition{Holder: "old", Since: 5, Readers: []Reader{{Arrived: 15}}})}, NotTaken, "held by old"},
		"no members":          {[]*Response{at(10, Partition{}), nil}, NotTaken, "connection lost"},
		"nobody is to follow": {[]*Response{at(10, Partition{Unsubscribed: true})}, Unsubscribed, "no running member"},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, err := Reset{Targets: []Target{{Offset: 7}}}.Run(t.Context(), scripted(test.responses...), time.Minute)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			problem := ""
			if o.Err() != nil {
				problem = o.Err().Error()
			}
			if o.Results[0].State != test.state || !strings.Contains(problem, test.problem) || (problem == "") != (test.problem == "") {
				t.Errorf("%s: %s, %q; want %s, %q", name, o.Results[0].State, problem, test.state, test.problem)
			}
		})
	}
}

func TestFailedResetSaysWhetherItMayHaveApplied(t *testing.T) {
	ignoresTag := func(context.Context, int, *kmsg.OffsetCommitRequest) (*kmsg.OffsetCommitResponse, error) {
		return kmsg.NewPtrOffsetCommitResponse(), nil
	}
	for want, send := range map[string]Send{
		"the reset may or may not":  scripted(nil),
		"impossible":                scripted(&Response{Refusal: "impossible"}),
		"GROUP_AUTHORIZATION":       scripted(&Response{Code: 30}),
		"malformed response":        scripted(&Response{}),
		"the broker cannot reset a": ignoresTag,
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := Reset{Targets: []Target{{}}}.Run(t.Context(), send, time.Minute)
			if err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		})
	}
}
