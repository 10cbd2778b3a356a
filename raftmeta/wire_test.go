package raftmeta

import (
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestBatchEnvelopeIsValidated(t *testing.T) {
	const origin, tick protowire.Number = 7, 17
	field := func(number protowire.Number, typ protowire.Type, value ...byte) []byte {
		return append(protowire.AppendTag(nil, number, typ), value...)
	}
	body := field(tick, protowire.BytesType, 0)
	command := func(epoch, seq uint64, fields ...[]byte) []byte {
		b := appendUint(nil, fieldVersion, state.CommandVersion)
		b = appendUint(appendUint(b, fieldBrokerEpoch, epoch), fieldSeq, seq)
		return appendCommand(nil, append(b, slices.Concat(fields...)...), 0)
	}
	first := func(chunk []byte) batch { return batch{sequence: 9, first: 1, last: 1, data: chunk} }
	untagged := command(9, 1, body)[1:]
	for name, c := range map[string]struct {
		batch batch
		valid bool
	}{
		"body":                      {first(command(9, 1, body)), true},
		"origin after the body":     {first(command(9, 1, body, field(origin, protowire.BytesType, 0))), true},
		"origin alone":              {first(command(9, 1, field(origin, protowire.BytesType, 0))), false},
		"another number":            {first(command(9, 2, body)), false},
		"sequence 0":                {batch{0, 1, 1, command(0, 1, body)}, false},
		"number 0":                  {batch{9, 0, 0, command(9, 0, body)}, false},
		"truncated tag of an entry": {first([]byte{0x80}), false},
		"another field of an entry": {first(field(fieldWall, protowire.BytesType, untagged...)), false},
		"command of another type":   {first(field(fieldCommands, protowire.VarintType, untagged...)), false},
		"unknown numeric field":     {first(command(9, 1, body, field(fieldTerm+3, protowire.VarintType, 1))), false},
		"body of another type":      {first(command(9, 1, field(tick, protowire.Fixed32Type, 0, 0, 0, 0))), false},
		"truncated body":            {first(command(9, 1, field(tick, protowire.BytesType, 5))), false},
		"truncated tag":             {first(command(9, 1, body, []byte{0x80})), false},
		"truncated number":          {first(command(9, 1, body, field(fieldSeen, protowire.VarintType, 0x80))), false},
	} {
		_, err := decodeBatch(encodeBatch(c.batch))
		if errors.Is(err, errBadRequest) == c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
