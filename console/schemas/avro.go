package schemas

import (
	"fmt"

	"github.com/twmb/avro"
)

// avroDecoder decodes by the last schema, which may use the types of those before it.
func avroDecoder(texts ...string) (_ decoder, err error) {
	var types avro.SchemaCache
	var schema *avro.Schema
	for _, text := range texts {
		if schema, err = types.Parse(text); err != nil {
			return nil, fmt.Errorf("its schema is wrong: %w", err)
		}
	}
	root := schema.Root()
	if err := (avroTypes{}).link(root, ""); err != nil {
		return nil, fmt.Errorf("its schema is wrong: %w", err)
	}
	return func(p []byte) ([]byte, error) {
		walk := avroWalk{rest: p, room: mostDecoded}
		if walk.value(root, 0); walk.err != nil {
			return nil, walk.err
		}
		var value any
		rest, err := schema.Decode(p, &value)
		if err != nil {
			return nil, err
		}
		if len(rest) > 0 {
			return nil, fmt.Errorf("%d bytes are left over", len(rest))
		}
		return schema.EncodeJSON(value)
	}, nil
}
