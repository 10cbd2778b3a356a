package schemas

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// compile returns the messages of a .proto file, at least one. read supplies it and its imports.
func compile(ctx context.Context, name string, read func(name string) (string, error)) (protoreflect.MessageDescriptors, error) {
	// names is the estimated size of the qualified names in all files so far, for maxNameBytes.
	var names atomic.Int64
	open := func(name string) (io.ReadCloser, error) {
		text, err := read(name)
		if builtin, ok := builtinSource(name); ok && err != nil {
			return io.NopCloser(strings.NewReader(builtin)), nil
		}
		if bytes, ok := namesOfProtobuf(text); !ok || names.Add(bytes) > maxNameBytes {
			return nil, errSchema
		}
		return io.NopCloser(strings.NewReader(text)), err
	}
	c := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: open}), MaxParallelism: 1}
	files, err := c.Compile(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("invalid schema: %w", err)
	}
	if files[0].Messages().Len() == 0 {
		return nil, fmt.Errorf("%s defines no message", name)
	}
	return files[0].Messages(), nil
}

func decodeProtobuf(as protoreflect.MessageDescriptor, p []byte) ([]byte, error) {
	m := dynamicpb.NewMessage(as)
	if err := proto.Unmarshal(p, m); err != nil {
		return nil, err
	}
	if unknown := m.GetUnknown(); len(unknown) > 0 { // JSON would hide them
		return nil, fmt.Errorf("%d bytes are unknown fields of %s", len(unknown), as.Name())
	}
	types := anyTypes{protoregistry.GlobalTypes, as.ParentFile()}
	if left := budget(maxDecodedBytes); !left.message(m, types) {
		return nil, errLarge
	}
	return protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true, Resolver: types}.Marshal(m)
}

var errNoMessage = errors.New("message index not found in the schema")

// decodeIndexed decodes a payload prefixed with Confluent's message indexes: a count, then one
// index per nesting level. A count of 0 selects the first message.
func decodeIndexed(among protoreflect.MessageDescriptors, p []byte) ([]byte, error) {
	steps, n := binary.Varint(p)
	if n <= 0 || steps < 0 {
		return nil, errNoMessage
	}
	as, p := among.Get(0), p[n:]
	for range steps {
		i, n := binary.Varint(p)
		if n <= 0 || i < 0 || i >= int64(among.Len()) {
			return nil, errNoMessage
		}
		as, p = among.Get(int(i)), p[n:]
		among = as.Messages()
	}
	return decodeProtobuf(as, p)
}
