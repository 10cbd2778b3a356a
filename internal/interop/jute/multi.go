package jute

import "fmt"

// Record is the body of a single-znode request, on its own or within a multi.
type Record interface {
	Decode(body []byte) error
	read(d *Decoder)
	Append(b []byte) []byte
}

// Record returns an empty record for the operation, or nil if it has none.
func (o Op) Record() Record {
	switch o {
	case OpCreate, OpCreate2, OpContainer:
		return &CreateRequest{}
	case OpCreateTTL:
		return &CreateTTLRequest{}
	case OpDropUnowned:
		return &Path{}
	case OpDelete, OpCheck, OpRaiseCounter:
		return &PathVersion{}
	case OpSetData:
		return &SetDataRequest{}
	case OpSetACL:
		return &SetACLRequest{}
	case OpExists, OpGetData, OpGetChildren, OpGetChildren2:
		return &PathWatch{}
	}
	return nil
}

// decode reads a record that is a whole body.
func decode(r Record, body []byte) error {
	d := NewDecoder(body)
	r.read(&d)
	return d.Err()
}

// Part is one operation of a multi.
type Part struct {
	Op     Op
	Record Record
}

// Reads reports whether the part belongs in OpMultiRead rather than OpMulti.
func (p Part) Reads() bool { return p.Op == OpGetData || p.Op == OpGetChildren }

// Multi is the body of OpMulti (only writes and checks) or OpMultiRead (only reads).
type Multi struct{ Parts []Part }

// Decode reads the body; the parts' data aliases it.
func (r *Multi) Decode(body []byte) error {
	d := NewDecoder(body)
	r.Parts = nil
	for {
		op, done := Op(d.Int()), d.Bool()
		d.Int() // error code, unused in requests
		if d.err != nil || done {
			return d.err
		}
		p := Part{op, op.Record()}
		switch op {
		case OpSetACL, OpDropUnowned, OpExists, OpGetChildren2, OpRaiseCounter:
			p.Record = nil
		}
		if p.Record == nil {
			return fmt.Errorf("jute: %v is not allowed in a multi", op)
		}
		p.Record.read(&d)
		r.Parts = append(r.Parts, p)
		if p.Reads() != r.Parts[0].Reads() {
			return fmt.Errorf("jute: a multi cannot contain both %v and %v", r.Parts[0].Op, op)
		}
	}
}

// Append appends the body.
func (r *Multi) Append(b []byte) []byte {
	for _, p := range r.Parts {
		b = p.Record.Append(AppendMultiHeader(b, p.Op, -1))
	}
	return AppendMultiEnd(b)
}

// AppendMultiHeader appends the header that precedes each operation or result.
func AppendMultiHeader(b []byte, op Op, code Code) []byte {
	return AppendInt(AppendBool(AppendInt(b, int32(op)), false), int32(code))
}

// AppendMultiEnd appends the header that terminates a multi.
func AppendMultiEnd(b []byte) []byte {
	return AppendInt(AppendBool(AppendInt(b, -1), true), -1)
}
