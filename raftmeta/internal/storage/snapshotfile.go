package storage

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// snapHeader describes a snapshot file. An unknown field means a newer format, and is an error.
//
// File layout: magic, u32 header length, u32 header CRC-32C, JSON header padded with spaces, body.
type snapHeader struct {
	Format        int    `json:"format"`
	Level         uint32 `json:"level"`
	Cluster       string `json:"cluster"`
	Index         uint64 `json:"index"`
	Term          uint64 `json:"term"`
	Version       int    `json:"version"` // raft.SnapshotVersion
	Configuration []byte `json:"configuration"`
	ConfigIndex   uint64 `json:"configurationIndex"`
	BodySize      int64  `json:"bodySize"`
	BodyCRC       uint32 `json:"bodyCRC"`
}

// readSnapHeader verifies the header, and returns it with the offset of the body.
func readSnapHeader(f vfs.File) (h snapHeader, body int64, err error) {
	var fixed [snapFixed]byte
	if _, err := f.ReadAt(fixed[:], 0); err != nil && err != io.EOF {
		return h, 0, err
	}
	n := binary.BigEndian.Uint32(fixed[8:])
	plausibleLength := n > 0 && n <= snapMaxHead // a length and a checksum of zero would match
	if string(fixed[:8]) != snapMagic || !plausibleLength {
		return h, 0, fmt.Errorf("%w: %s: no header", ErrSnapshotCorrupt, f.Name())
	}
	js := make([]byte, n)
	if _, err := f.ReadAt(js, snapFixed); err != nil && err != io.EOF {
		return h, 0, err
	}
	if crc32.Checksum(js, castagnoli) != binary.BigEndian.Uint32(fixed[12:]) {
		return h, 0, fmt.Errorf("%w: %s: header checksum", ErrSnapshotCorrupt, f.Name())
	}
	d := json.NewDecoder(bytes.NewReader(js))
	d.DisallowUnknownFields()
	if err := d.Decode(&h); err != nil {
		return h, 0, fmt.Errorf("raftmeta: snapshot %s has a header this build does not know: %w", f.Name(), err)
	}
	if h.Format != snapFormat {
		return h, 0, fmt.Errorf("raftmeta: snapshot %s has format %d, this build knows %d", f.Name(), h.Format, snapFormat)
	}
	size, err := f.Size()
	if err != nil {
		return h, 0, err
	}
	body = snapFixed + int64(n)
	if size != body+h.BodySize {
		return h, 0, fmt.Errorf("%w: %s: %d bytes, header says %d", ErrSnapshotCorrupt, f.Name(), size, body+h.BodySize)
	}
	return h, body, nil
}

func (h snapHeader) meta(id string) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersion(h.Version), ID: id, Index: h.Index, Term: h.Term,
		Configuration: raft.DecodeConfiguration(h.Configuration), ConfigurationIndex: h.ConfigIndex, Size: h.BodySize,
	}
}

func (h snapHeader) info() snapshotInfo {
	return snapshotInfo{EntryID{Index: h.Index, Term: h.Term}, Configuration{raft.DecodeConfiguration(h.Configuration), h.ConfigIndex}}
}

// DescribeState reads level and cluster id from the header of a state snapshot (see state.Snapshot:
// magic line, then a length-prefixed message with 2 level, 3 cluster id).
func DescribeState(body io.Reader) (level uint32, cluster string, err error) {
	r := bufio.NewReader(body)
	if _, err := r.ReadSlice('\n'); err != nil {
		return 0, "", fmt.Errorf("raftmeta: snapshot body has no header: %w", err)
	}
	n, err := binary.ReadUvarint(r)
	if err != nil || n > snapBlock {
		return 0, "", fmt.Errorf("raftmeta: snapshot body has a header of %d bytes: %w", n, err)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return 0, "", fmt.Errorf("raftmeta: snapshot body's header is truncated: %w", err)
	}
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeField(b)
		if n < 0 {
			return 0, "", fmt.Errorf("raftmeta: snapshot body's header: %w", protowire.ParseError(n))
		}
		_, _, tag := protowire.ConsumeTag(b)
		switch {
		case num == 2 && typ == protowire.VarintType:
			v, _ := protowire.ConsumeVarint(b[tag:])
			level = uint32(v)
		case num == 3 && typ == protowire.BytesType:
			v, _ := protowire.ConsumeBytes(b[tag:])
			cluster = string(v)
		}
		b = b[n:]
	}
	return level, cluster, nil
}

// SnapshotFile is a verified snapshot or backup. It reads as its body.
type SnapshotFile struct {
	io.Reader
	file   vfs.File
	header snapHeader
}

// OpenSnapshotFile verifies the whole file, so that no reader starts on data that turns out corrupt.
func OpenSnapshotFile(fs vfs.FS, name string) (*SnapshotFile, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, fmt.Errorf("raftmeta: open snapshot: %w", err)
	}
	h, body, err := readSnapHeader(f)
	if err == nil {
		sum := crc32.New(castagnoli)
		buffer := make([]byte, min(h.BodySize+1, 256<<10))
		_, err = io.CopyBuffer(sum, io.NewSectionReader(f, body, h.BodySize), buffer)
		if err == nil && sum.Sum32() != h.BodyCRC {
			err = fmt.Errorf("%w: %s: body checksum", ErrSnapshotCorrupt, f.Name())
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &SnapshotFile{io.NewSectionReader(f, body, h.BodySize), f, h}, nil
}

// Servers returns the members at the time of the snapshot.
func (f *SnapshotFile) Servers() []raft.Server { return f.header.info().config.Servers }

// Close implements io.Closer.
func (f *SnapshotFile) Close() error { return f.file.Close() }

// Export copies the file, including its header.
func (f *SnapshotFile) Export(w io.Writer) error {
	size, err := f.file.Size()
	if err == nil {
		_, err = io.Copy(w, io.NewSectionReader(f.file, 0, size))
	}
	return err
}

// ExportWithBody is Export with another body, which must produce the same bytes twice.
func (f *SnapshotFile) ExportWithBody(w io.Writer, body io.WriterTo) (err error) {
	h, sum := f.header, crc32.New(castagnoli)
	h.BodySize, err = body.WriteTo(sum)
	if err != nil {
		return err
	}
	h.BodyCRC = sum.Sum32()
	_, err = w.Write(frameSnapHeader(mustJSON(h)))
	if err == nil {
		_, err = body.WriteTo(w)
	}
	return err
}

func frameSnapHeader(header []byte) []byte {
	b := binary.BigEndian.AppendUint32([]byte(snapMagic), uint32(len(header)))
	return append(binary.BigEndian.AppendUint32(b, crc32.Checksum(header, castagnoli)), header...)
}
