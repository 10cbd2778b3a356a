package schemas

import (
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// anyTypes resolves the type in a google.protobuf.Any: among those visible in the schema, then
// among the well-known types.
type anyTypes struct {
	*protoregistry.Types
	schema protoreflect.FileDescriptor
}

func (t anyTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if file, ok := t.schema.(linker.File); ok {
		found, _ := linker.ResolverFromFile(file).FindDescriptorByName(protoreflect.FullName(url[strings.LastIndexByte(url, '/')+1:]))
		if message, ok := found.(protoreflect.MessageDescriptor); ok {
			return dynamicpb.NewMessageType(message), nil
		}
	}
	return t.Types.FindMessageByURL(url)
}

// unpack returns the message in an Any and its encoded size. It returns nil for other messages, and
// for an invalid Any, which protojson reports.
func (t anyTypes) unpack(m protoreflect.Message) (protoreflect.Message, int) {
	if m.Descriptor().FullName() != "google.protobuf.Any" {
		return nil, 0
	}
	fields := m.Descriptor().Fields()
	typ, err := t.FindMessageByURL(m.Get(fields.ByNumber(1)).String())
	if err != nil {
		return nil, 0
	}
	inner, encoded := typ.New(), m.Get(fields.ByNumber(2)).Bytes()
	if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(encoded, inner.Interface()); err != nil {
		return nil, 0
	}
	return inner, len(encoded)
}
