package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// A multi-part command is too large for one entry. Its parts are buffered, and it is applied with the last one.

// The Raft leader splits its own oversized commands across entries. Apply buffers the parts and
// executes the command atomically with the last one.

// partSize is the bytes per entry, small enough not to delay Raft heartbeats and other commands.
const partSize = 256 << 10

// part is a buffered fragment of a command.
type part struct {
	command uint64
	data    []byte
}

// Cut splits an encoded Command into parts. id must be unique per command.
func Cut(id uint64, encoded []byte) (parts []*statepb.Command) {
	for n := uint32(0); n == 0 || len(encoded) > 0; n++ {
		size := min(len(encoded), partSize)
		parts = append(parts, &statepb.Command{Version: CommandVersion, Level: PartsLevel, Body: &statepb.Command_Part{
			Part: &statepb.Part{Command: id, Number: n, Data: encoded[:size], Last: size == len(encoded)}}})
		encoded = encoded[size:]
	}
	return parts
}

// applyPart buffers a part, and executes the command at the last one. A first part discards any
// incomplete command.
func (s *State) applyPart(p *statepb.Part) *statepb.Result {
	if p.Number == 0 {
		s.forgetParts()
	}
	// The buffer holds parts 0 to n-1 of one command, and accepts only part n of the same.
	before, ok := s.parts.get(keyU32(p.Number - 1))
	if p.Number != uint32(s.parts.size()) || ok && before.command != p.Command {
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "part %d of a command has come without those before it",
			p.Number)
	}
	s.parts.put(keyU32(p.Number), &part{p.Command, p.Data})
	if !p.Last {
		return &statepb.Result{}
	}
	var whole []byte
	s.parts.rows.Scan(func(_ string, p *part) bool { whole = append(whole, p.data...); return true })
	s.forgetParts()
	c, err := unmarshalCommand(whole, cap(whole))
	if err != nil {
		return s.refuse(statepb.Code_INVALID, "the parts are no command: %v", err)
	}
	return s.command(c)
}

func (s *State) forgetParts() {
	for n := s.parts.size(); n > 0; n-- {
		s.parts.del(keyU32(uint32(n - 1)))
	}
}
