package state

import (
	"errors"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Offset commits dominate a busy log, and decoding them by reflection took a quarter of Apply's
// time. This file is a fast path for them. Znode writes have another (codec_znodes.go). Other commands and
// malformed input use the protobuf library.
//
// The field numbers are those of Entry, Command, CommitOffsets and OffsetItem in statepb/state.proto. Unlike in
// rows, signed values are plain varints. The bytes must mean what they mean to the library, so any field that
// this file does not know falls back to it.

const (
	fieldTerm          = 6  // of Command: 1 to 6 are the numbers of the envelope
	fieldCommitOffsets = 61 // of Command
)

// envelopeOverhead is the spare capacity that AppendCommand leaves for the caller's fields.
const envelopeOverhead = 40

// fitsCommitEncoder reports whether the specialized encoder can write all of c, whose body is o.
func fitsCommitEncoder(c *statepb.Command, o *statepb.CommitOffsets) bool {
	if c.Origin != nil || c.Judged != nil {
		return false
	}
	hasNewerFields := newerFields(c) || newerFields(o) || slices.ContainsFunc(o.Items, newerItem)
	return !hasNewerFields && validUTF8(o)
}

// AppendCommand is proto.MarshalAppend.
func AppendCommand(b []byte, c *statepb.Command) ([]byte, error) {
	o := c.GetCommitOffsets()
	if o == nil || !fitsCommitEncoder(c, o) {
		b = slices.Grow(b, proto.Size(c)+envelopeOverhead)
		return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, c)
	}
	e := enc{b: slices.Grow(b, 64+64*len(o.Items)+envelopeOverhead)} // enough for most commits
	e.u64(1, uint64(c.Version))
	e.u64(2, uint64(c.Level))
	e.u64(3, c.BrokerEpoch)
	e.u64(4, c.Seq)
	e.u64(5, c.Seen)
	e.u64(fieldTerm, c.Term)
	e.sub(fieldCommitOffsets, func(e *enc) { encodeCommit(e, o) })
	return e.b, nil
}

func newerFields(m proto.Message) bool { return len(m.ProtoReflect().GetUnknown()) > 0 }

func newerItem(it *statepb.OffsetItem) bool {
	return it == nil || it.NonMemberWrite != nil || newerFields(it)
}

// validUTF8 reports whether all strings are valid UTF-8, as protobuf requires.
func validUTF8(o *statepb.CommitOffsets) bool {
	for _, it := range o.Items {
		if !utf8.ValidString(it.GetTopic()) || !utf8.ValidString(it.GetMetadata()) {
			return false
		}
	}
	return utf8.ValidString(o.Group) && utf8.ValidString(o.Member) && utf8.ValidString(o.By) && utf8.ValidString(o.Instance)
}

func encodeCommit(e *enc, o *statepb.CommitOffsets) {
	e.str(1, o.Group)
	e.str(2, o.Member)
	e.u64(3, uint64(o.Generation))
	e.str(4, o.By)
	e.u64(5, uint64(o.From))
	for _, it := range o.Items {
		e.sub(6, func(e *enc) {
			e.str(1, it.Topic)
			e.u64(2, uint64(it.Partition))
			e.u64(3, uint64(it.Offset))
			e.u64(4, uint64(it.LeaderEpoch))
			e.str(5, it.Metadata)
			e.u64(6, uint64(it.RetentionMs))
			e.bytes(7, it.TopicId)
		})
	}
	e.str(7, o.Instance)
	e.flag(8, o.NoEpochs)
	e.u64(9, uint64(o.NotSince))
}

// unmarshalEntry is proto.Unmarshal into an empty Entry. Topic IDs in commits and large znode data alias b.
func unmarshalEntry(b []byte, entry *statepb.Entry) error {
	d := dec{b: b}
	for d.next() {
		switch d.num {
		case 1:
			entry.ClockStepMs = d.u64()
		case 2:
			entry.WallMs = int64(d.u64())
		case 3:
			c, err := unmarshalCommand(d.raw(), cap(b))
			if err != nil {
				return err
			}
			entry.Commands = append(entry.Commands, c)
		default:
			return proto.Unmarshal(b, entry)
		}
	}
	if d.err != nil {
		return proto.Unmarshal(b, entry)
	}
	return nil
}

// unmarshalCommand is proto.Unmarshal into an empty Command. b is part of a buffer of the given capacity.
func unmarshalCommand(b []byte, buffer int) (*statepb.Command, error) {
	if c := decodeCommit(b); c != nil {
		return c, nil
	}
	if c := (znodeDecoder{buffer: buffer}).command(b); c != nil {
		return c, nil
	}
	c := new(statepb.Command)
	return c, proto.Unmarshal(b, c)
}

// commitCommand holds a commit and its first item in one allocation.
type commitCommand struct {
	command statepb.Command
	body    statepb.Command_CommitOffsets
	offsets statepb.CommitOffsets
	items   [1]*statepb.OffsetItem
	item    statepb.OffsetItem
}

// decodeCommit returns nil if the fast path cannot decode b.
func decodeCommit(b []byte) *statepb.Command {
	var c *commitCommand
	var envelope [fieldTerm + 1]uint64
	d := dec{b: b}
	for d.next() {
		switch {
		case d.num == fieldCommitOffsets && c == nil:
			c = new(commitCommand)
			if !c.decode(d.raw()) {
				return nil
			}
		case d.num > fieldTerm:
			return nil
		default:
			envelope[d.num] = d.u64()
		}
	}
	if c == nil || d.err != nil {
		return nil
	}
	c.command.Version, c.command.Level = uint32(envelope[1]), uint32(envelope[2])
	c.command.BrokerEpoch, c.command.Seq, c.command.Seen, c.command.Term = envelope[3], envelope[4], envelope[5], envelope[fieldTerm]
	c.body.CommitOffsets = &c.offsets
	c.command.Body = &c.body
	return &c.command
}

func (c *commitCommand) decode(b []byte) bool {
	o := &c.offsets
	o.Items = c.items[:0]
	d := dec{b: b}
	for d.next() {
		switch d.num {
		case 1:
			o.Group = d.text()
		case 2:
			o.Member = d.text()
		case 3:
			o.Generation = int32(d.u64())
		case 4:
			o.By = d.text()
		case 5:
			o.From = statepb.OffsetOrigin(d.u64())
		case 6:
			it := &c.item
			if len(o.Items) > 0 {
				it = new(statepb.OffsetItem)
			}
			if !decodeItem(d.raw(), it) {
				return false
			}
			o.Items = append(o.Items, it)
		case 7:
			o.Instance = d.text()
		case 8:
			o.NoEpochs = d.flag()
		case 9:
			o.NotSince = int64(d.u64())
		default:
			return false
		}
	}
	return d.err == nil
}

func decodeItem(b []byte, it *statepb.OffsetItem) bool {
	d := dec{b: b}
	for d.next() {
		switch d.num {
		case 1:
			it.Topic = d.text()
		case 2:
			it.Partition = int32(d.u64())
		case 3:
			it.Offset = int64(d.u64())
		case 4:
			it.LeaderEpoch = int32(d.u64())
		case 5:
			it.Metadata = d.text()
		case 6:
			it.RetentionMs = int64(d.u64())
		case 7:
			it.TopicId = d.raw()
		default:
			return false
		}
	}
	return d.err == nil
}

// text reads a string. Like protobuf, it requires UTF-8 even if a later value overrides the field.
func (d *dec) text() string {
	s := d.str()
	if !utf8.ValidString(s) {
		d.err = errors.New("a string is not UTF-8")
	}
	return s
}
