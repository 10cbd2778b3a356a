package main

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A migration reads real files, so it cannot run on virtual disks. The simulator instead stops the nodes,
// and fills the empty probed logs through log.Importer as a migration does.

const (
	messagesPerSegment = 4
	recordsPerMessage  = 3
	// kafkaDir holds Kafka's segments in each log directory.
	kafkaDir = "kafka"
)

// sourceFormats has the format of each of Kafka's segments. The last is converted, and the others are linked.
var sourceFormats = []int8{0, 1, 1}

// sourceSegment is a segment of Kafka.
type sourceSegment struct {
	base     id.Offset
	messages [][]byte
}

// kafkaFile is a linked segment, which must never change.
type kafkaFile struct {
	node    int
	path    string
	content []byte
}

// sourceLog returns a partition's log in Kafka, and its records. Half of the messages are compressed.
func sourceLog(p partitionID) (segments []sourceSegment, all []check.Record, err error) {
	for _, magic := range sourceFormats {
		segment := sourceSegment{base: id.Offset(len(all))}
		for i := range messagesPerSegment {
			header := record.PlainHeader()
			count := 1
			if i%2 == 1 {
				header.Codec = record.Gzip
				count = recordsPerMessage
			}
			var records []record.Record
			for range count {
				offset := int64(len(all))
				value := fmt.Appendf(nil, "%v %500d", p, offset)
				records = append(records, record.Record{Offset: id.Offset(offset), Timestamp: time.Now().UnixMilli(), Value: value})
				all = append(all, check.NewRecord("Kafka", p.topic, p.number, offset, nil, value))
			}
			message, err := messageSet(magic, header, records)
			if err != nil {
				return nil, nil, err
			}
			segment.messages = append(segment.messages, message)
		}
		segments = append(segments, segment)
	}
	return segments, all, nil
}

// importLogs must precede the first write to a probed partition.
func (r *run) importLogs() {
	sources := map[partitionID][]sourceSegment{}
	for _, p := range r.probes {
		var err error
		sources[p.partitionID], p.imported, err = sourceLog(p.partitionID)
		r.must(err)
	}
	for _, n := range r.memberNodes() {
		n.Stop()
	}
	for _, n := range r.memberNodes() {
		for i, root := range r.dirs[n.ID] {
			closing := log.CloseAll(n.FS(), root)
			for p, source := range sources {
				number, dir := r.replicaDir(n.ID, p.topic, p.number)
				if number == i+1 {
					r.importReplica(n.ID, closing, dir, r.monitor.topicID(p.topic), source)
				}
			}
			r.must(closing.End())
		}
		n.Start()
	}
}

func (r *run) importReplica(node int, closing *log.Closing, dir string, topic id.TopicID, source []sourceSegment) {
	files := r.cluster.Node(node).FS()
	originals := filepath.Join(dir, "..", "..", kafkaDir, filepath.Base(dir))
	r.must(errors.Join(vfs.RemoveAll(files, dir), vfs.EnsureDir(files, dir), vfs.EnsureDir(files, originals)))
	imported := log.ImportedLog{TopicID: topic}
	var previous *log.ImportedSegment
	for i, s := range source {
		linked := i < len(source)-1
		importer, err := log.BeginImport(files, dir, s.base, previous)
		r.must(err)
		stored := slices.Concat(s.messages...)
		var converted []byte
		var position int64
		for _, message := range s.messages {
			batch, err := codecs.UpConvert(nil, message, 0)
			r.must(err)
			if linked {
				importer.AddMapped(batch, position, position+int64(len(message)), int64(len(stored)))
			} else {
				importer.Add(batch)
			}
			position += int64(len(message))
			converted = append(converted, batch...)
		}
		name := fmt.Sprintf("%020d.log", s.base)
		if linked {
			original := filepath.Join(originals, name)
			r.must(vfs.WriteFileAtomic(files, original, stored))
			r.must(files.Link(original, filepath.Join(dir, name)))
			r.kafkaFiles = append(r.kafkaFiles, kafkaFile{node, original, stored})
		} else {
			r.must(vfs.WriteFileAtomic(files, filepath.Join(dir, name), converted))
		}
		segment, err := importer.Close()
		r.must(err)
		imported.Segments = append(imported.Segments, segment)
		previous = &segment
	}
	_, err := closing.CompleteImport(dir, imported)
	r.must(errors.Join(err, files.SyncDir(dir)))
}

// checkKafkaFiles checks that no node has changed a linked segment, except where a fault destroyed data.
func (r *run) checkKafkaFiles() {
	for _, file := range r.kafkaFiles {
		if slices.ContainsFunc(r.past, func(f *fault) bool { return f.kind.Destructive && f.node == file.node }) {
			continue
		}
		content, err := vfs.ReadFile(r.cluster.Node(file.node).FS(), file.path)
		if err != nil || !bytes.Equal(content, file.content) {
			r.violate("Kafka's files", "%s has changed (%v)", file.path, err)
		}
	}
}
