package jute

import "fmt"

// Record is what a request on one node says after its header, alone or as a part of a multi.
type Record interface {
	Decode(body []byte) error
	read(d *Decoder)
	Append(b []byte) []byte
}

// Record is an empty one for an operation; nil if it has none.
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

// Reads tells whether the part is one of OpMultiRead, and not of OpMulti.
func (p Part) Reads() bool { return p.Op == OpGetData || p.Op == OpGetChildren }

// Multi is the body of OpMulti and of OpMultiRead: all parts of the one write, or check, all of the other read.
type Multi struct{ Parts []Part }

// Decode reads the body; data alias it.
func (r *Multi) Decode(body []byte) error {
	d := NewDecoder(body)
	r.Parts = nil
	for {
		op, done := Op(d.Int()), d.Bool()
		d.Int() // an error means nothing here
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
		if r.Parts = append(r.Parts, p); p.Reads() != r.Parts[0].Reads() {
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

// AppendMultiHeader appends what comes before each part, and before its result.
func AppendMultiHeader(b []byte, op Op, code Code) []byte {
	return AppendInt(AppendBool(AppendInt(b, int32(op)), false), int32(code))
}

// AppendMultiEnd appends what comes after the last one.
func AppendMultiEnd(b []byte) []byte {
	return AppendInt(AppendBool(AppendInt(b, -1), true), -1)
}
