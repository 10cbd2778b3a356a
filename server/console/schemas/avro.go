package schemas

import (
	"encoding/json"
	"fmt"

	"github.com/twmb/avro"
)

// avroDecoder returns a decoder for the last schema, which may use types from the earlier ones.
func avroDecoder(texts ...string) (_ decoder, err error) {
	var types avro.SchemaCache
	var schema *avro.Schema
	var names avroNames
	for _, text := range texts {
		if text, err = withoutDefaults(text, &names); err == nil {
			schema, err = types.Parse(text)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid schema: %w", err)
		}
	}
	root := schema.Root()
	if err := (avroTypes{}).link(root, ""); err != nil {
		return nil, fmt.Errorf("invalid schema: %w", err)
	}
	return func(p []byte) ([]byte, error) {
		// The decoder builds the whole value in memory, so its size is checked first (limits.go).
		walk := avroWalk{rest: p, budget: maxDecodedBytes}
		if walk.value(root, 0); walk.err != nil {
			return nil, walk.err
		}
		var value any
		rest, err := schema.Decode(p, &value)
		if err != nil {
			return nil, err
		}
		if len(rest) > 0 {
			return nil, fmt.Errorf("%d trailing bytes", len(rest))
		}
		return schema.EncodeJSON(value)
	}, nil
}

// withoutDefaults strips default values, which decoding does not need, and checks maxNameBytes. The
// parser expands nested defaults, so a few lines could take gigabytes.
func withoutDefaults(text string, names *avroNames) (string, error) {
	var schema any
	if err := json.Unmarshal([]byte(text), &schema); err != nil {
		return "", err
	}
	dropDefaults(schema)
	if names.add(schema); names.values*names.longest > maxNameBytes {
		return "", errSchema
	}
	p, err := json.Marshal(schema)
	return string(p), err
}

func dropDefaults(of any) {
	switch of := of.(type) {
	case map[string]any:
		delete(of, "default")
		for _, inner := range of {
			dropDefaults(inner)
		}
	case []any:
		for _, inner := range of {
			dropDefaults(inner)
		}
	}
}
