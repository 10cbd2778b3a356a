package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file decodes znode writes without reflection, as codec_commits.go does for commits, because
// ZooKeeper-based consumers commit their offsets that way. Any field that it does not know falls back to the
// protobuf library, and so does a message field that occurs twice, which the library would merge.

// Fields of Command.
const (
	fieldOrigin      = 7
	fieldJudged      = 8
	fieldCreateZnode = 50
	fieldDeleteZnode = 51
	fieldSetZnode    = 52
	fieldMulti       = 54
)

// znodeDecoder decodes the commands in one buffer.
type znodeDecoder struct {
	buffer int  // the capacity of the buffer
	inPart bool // a transaction has no nested one
}

// command returns nil if the fast path cannot decode b.
func (z znodeDecoder) command(b []byte) *statepb.Command {
	c := new(statepb.Command)
	d := dec{b: b}
	for d.next() {
		isFirstBody := c.Body == nil
		switch {
		case d.num == 1:
			c.Version = uint32(d.u64())
		case d.num == 2:
			c.Level = uint32(d.u64())
		case d.num == 3:
			c.BrokerEpoch = d.u64()
		case d.num == 4:
			c.Seq = d.u64()
		case d.num == 5:
			c.Seen = d.u64()
		case d.num == fieldTerm:
			c.Term = d.u64()
		case d.num == fieldOrigin && c.Origin == nil:
			c.Origin, d.err = decodeOrigin(d.nested())
		case d.num == fieldJudged && c.Judged == nil:
			c.Judged, d.err = decodeJudged(d.nested())
		case d.num == fieldCreateZnode && isFirstBody:
			c.Body, d.err = z.create(d.nested())
		case d.num == fieldDeleteZnode && isFirstBody:
			c.Body, d.err = decodeDelete(d.nested())
		case d.num == fieldSetZnode && isFirstBody:
			c.Body, d.err = z.set(d.nested())
		case d.num == fieldMulti && isFirstBody && !z.inPart:
			c.Body, d.err = z.multi(d.nested())
		default:
			return nil
		}
	}
	if d.err != nil {
		return nil
	}
	return c
}

// nested returns a decoder for the current field, which inherits an error.
func (d *dec) nested() dec {
	b := d.raw()
	return dec{b: b, err: d.err}
}

// data reads a znode's data. If that fills most of the buffer, the znode keeps the buffer instead of a copy.
func (z znodeDecoder) data(d *dec) []byte {
	b := d.raw()
	if len(b) > z.buffer-z.buffer/8 {
		return slices.Clip(b)
	}
	return append([]byte(nil), b...)
}

func decodeOrigin(d dec) (*statepb.Origin, error) {
	o := new(statepb.Origin)
	for d.next() {
		switch d.num {
		case 1:
			o.Session = int64(d.u64())
		case 2:
			o.AttachEpoch = d.u64()
		default:
			return nil, errRow
		}
	}
	return o, d.err
}

func decodeJudged(d dec) (*statepb.Judged, error) {
	j := new(statepb.Judged)
	for d.next() {
		switch d.num {
		case 1:
			j.Path = d.text()
		case 2:
			j.Czxid = int64(d.u64())
		case 3:
			j.Aversion = int32(d.u64())
		default:
			return nil, errRow
		}
	}
	return j, d.err
}

func (z znodeDecoder) create(d dec) (*statepb.Command_CreateZnode, error) {
	all := new(struct { // one allocation
		body   statepb.Command_CreateZnode
		create statepb.CreateZnode
	})
	c := &all.create
	all.body.CreateZnode = c
	for d.next() {
		switch d.num {
		case 2:
			c.Path = d.text()
		case 3:
			c.Data = z.data(&d)
		case 4:
			c.Null = d.flag()
		case 5:
			var rule *statepb.Acl
			rule, d.err = decodeACL(d.nested())
			c.Acl = append(c.Acl, rule)
		case 6:
			c.Ephemeral = d.flag()
		case 7:
			c.Sequential = d.flag()
		case 8:
			c.Container = d.flag()
		case 9:
			c.TtlMs = int64(d.u64())
		case 10:
			c.Quota = d.flag()
		case 11:
			c.Principal = d.text()
		case 12:
			c.Root = d.text()
		default:
			return nil, errRow
		}
	}
	return &all.body, d.err
}

func decodeACL(d dec) (*statepb.Acl, error) {
	a := new(statepb.Acl)
	for d.next() {
		switch d.num {
		case 1:
			a.Perms = int32(d.u64())
		case 2:
			a.Scheme = d.text()
		case 3:
			a.Id = d.text()
		default:
			return nil, errRow
		}
	}
	return a, d.err
}

func decodeDelete(d dec) (*statepb.Command_DeleteZnode, error) {
	all := new(struct {
		body   statepb.Command_DeleteZnode
		delete statepb.DeleteZnode
	})
	c := &all.delete
	all.body.DeleteZnode = c
	for d.next() {
		switch d.num {
		case 2:
			c.Path = d.text()
		case 3:
			c.Version = int32(d.u64())
		case 4:
			c.NoEphemeral = d.flag()
		case 5:
			c.IdleMs = int64(d.u64())
		default:
			return nil, errRow
		}
	}
	return &all.body, d.err
}

func (z znodeDecoder) set(d dec) (*statepb.Command_SetZnode, error) {
	all := new(struct {
		body statepb.Command_SetZnode
		set  statepb.SetZnode
	})
	c := &all.set
	all.body.SetZnode = c
	for d.next() {
		switch d.num {
		case 2:
			c.Path = d.text()
		case 3:
			c.Data = z.data(&d)
		case 4:
			c.Null = d.flag()
		case 5:
			c.Version = int32(d.u64())
		case 6:
			c.Quota = d.flag()
		case 7:
			c.Principal = d.text()
		default:
			return nil, errRow
		}
	}
	return &all.body, d.err
}

func (z znodeDecoder) multi(d dec) (*statepb.Command_Multi, error) {
	m := new(statepb.Multi)
	z.inPart = true
	for d.next() {
		switch d.num {
		case 1:
			part := z.command(d.raw())
			if part == nil {
				return nil, errRow
			}
			m.Parts = append(m.Parts, part)
		case 2:
			m.Unfinished = d.flag()
		default:
			return nil, errRow
		}
	}
	return &statepb.Command_Multi{Multi: m}, d.err
}
