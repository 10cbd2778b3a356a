// Package kafkawire encodes Kafka messages that may hold a string above 32,767 bytes. Java clients and brokers reject
// such a string in every protocol version, and kmsg's AppendTo returns nil for it. Code that encodes strings
// from clients or from the metadata must therefore use this package instead of AppendTo.
package kafkawire

import (
	"fmt"
	"math"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxString is the length in bytes of the longest string that a Kafka message can carry.
const maxString = math.MaxInt16

// AppendRequest appends the body of req to dst. It fails if a string is too long.
func AppendRequest(dst []byte, req kmsg.Request) ([]byte, error) {
	if out := req.AppendTo(nonNil(dst)); out != nil {
		return out, nil
	}
	return nil, fmt.Errorf("a name or value in the %s request is longer than %d bytes; use a shorter one",
		kmsg.NameForKey(req.Key()), maxString)
}

// AppendResponse appends the body of resp to dst, and does not modify resp. If a string is too long, it appends a
// substitute:
//
//   - A message is shortened.
//   - A list item that has an error code, such as a topic or a user, gets an error for any other long string in it.
//   - A list item without an error code is left out if it has such a string.
//
// lost describes one string that caused an error or an omission, and is otherwise empty. The result is nil only if
// a list or byte field exceeds 2 GiB.
func AppendResponse(dst []byte, resp kmsg.Response) (out []byte, lost string) {
	dst = nonNil(dst)
	if out = resp.AppendTo(dst); out != nil {
		return out, ""
	}
	substitute := reflect.New(reflect.TypeOf(resp)).Elem()
	substitute.Set(reflect.ValueOf(resp))
	var f fitter
	if found := f.value(substitute, "", ""); found.direct {
		setError(reflect.Indirect(substitute), found.why)
	}
	return substitute.Interface().(kmsg.Response).AppendTo(dst), f.lost
}

// nonNil makes an empty message distinguishable from one that cannot be encoded.
func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// Shorten returns s if a message can carry it, and otherwise its beginning and its end.
func Shorten(s string) string {
	const kept = 300 // bytes at each end
	if len(s) <= maxString {
		return s
	}
	return strings.ToValidUTF8(s[:kept]+"..."+s[len(s)-kept:], "")
}
