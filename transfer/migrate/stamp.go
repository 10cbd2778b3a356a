package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Adopt stores a stamp, and later steps compare it with a new one. Changed checkpoint times show that Kafka
// has run, and changed tails that it has written records. Behind the start guard Kafka cannot serve, but a failed
// start may still rewrite checkpoints and truncate torn tails (startguard.go), so stamps accepts those changes.

var errKafkaHasRun = errors.New("Kafka has run since the adoption")

// stamp describes a stopped Kafka's files well enough to recognize them, and to notice that it has run.
type stamp struct {
	Tails       map[string]string // name and size of each replica's last non-empty segment
	Checkpoints []int64           // modification times in seconds
	Kept        []string          `json:",omitempty"` // replicas and segments that were not adopted in full
	// Shutdowns is keyed by the name of each disk's home. Releases up to 0.6.0 did not store it.
	Shutdowns map[string]shutdownState `json:",omitempty"`
	// RanUnguarded means that Kafka ran between the adoption and the start guard, and so may have served.
	RanUnguarded bool `json:"RanUnfenced,omitempty"`
}

// tailOf returns the name and size of the last non-empty segment, or "". It skips a segment whose size it
// cannot read, and returns that error beside the result.
func tailOf(entries []fs.DirEntry) (tail string, skipped error) {
	for _, e := range slices.Backward(entries) {
		if !isSegment(e.Name()) {
			continue
		}
		info, err := e.Info()
		if err != nil {
			skipped = err
		} else if info.Size() > 0 {
			return fmt.Sprint(e.Name(), " ", info.Size()), skipped
		}
	}
	return "", skipped
}

// stamp describes Kafka's files as they are now. It leaves Kept empty.
func (s *Site) stamp() (stamp, error) {
	st := stamp{Tails: map[string]string{}, Shutdowns: map[string]shutdownState{}}
	for i, d := range s.dirs() {
		st.Shutdowns[filepath.Base(s.disks[i].home)] = s.disks[i].shutdownState()
		replicas, err := kafkalog.ListReplicas(d.Source)
		if err != nil {
			return st, err
		}
		for tp, path := range replicas {
			entries, err := os.ReadDir(path)
			unusableForKafka := errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist)
			if err != nil && !unusableForKafka {
				return st, err
			}
			tail, _ := tailOf(entries) // a failed disk must not stop the node
			if tail != "" && tp.Topic != homeTopic {
				st.Tails[partitionName(tp)] = tail
			}
		}
		for _, name := range []string{recoveryPointFile, highWatermarkFile, cleanShutdownFile} {
			if info, err := os.Stat(filepath.Join(d.Source, name)); err == nil {
				st.Checkpoints = append(st.Checkpoints, info.ModTime().Unix())
			}
		}
	}
	return st, nil
}

// stampOf also records the directories that c does not assign to this broker.
func (s *Site) stampOf(c *kafkameta.Cluster) (stamp, error) {
	st, err := s.stamp()
	st.Kept = slices.Clone(s.record.CorruptSegments)
	includes := (&inspection{cluster: c, plan: s.record.plan}).includes()
	for _, dir := range s.logDirs() {
		replicas, listErr := kafkalog.ListReplicas(dir)
		err = cmp.Or(err, listErr)
		for tp, path := range replicas {
			if !includes(tp) && tp.Topic != homeTopic {
				st.Kept = append(st.Kept, filepath.Base(path))
			}
		}
	}
	return st, err
}

// storedStamp returns the stamp of the adoption, updated for Kafka's failed starts.
func (s *Site) storedStamp() (stamp, error) {
	st, _, err := s.stamps()
	if st.Tails != nil { // whoever uses a failed disk reports it
		return st, nil
	}
	return st, err
}

// stamps returns storedStamp and the present stamp.
func (s *Site) stamps() (stored, now stamp, err error) {
	err = readJSON(s.file(stampFile), &stored)
	if err != nil {
		return stamp{}, now, err
	}
	now, err = s.stamp()
	onlyFailedStarts := err == nil && s.hasStartGuard() && !stored.RanUnguarded
	if onlyFailedStarts {
		stored.acceptRecovery(now)
	}
	return stored, now, err
}

// acceptRecovery takes over what Kafka can change without serving: it writes checkpoints, and truncates
// a log that ends with a torn batch or with preallocated space.
func (st *stamp) acceptRecovery(now stamp) {
	st.Checkpoints = now.Checkpoints
	for name, tail := range now.Tails {
		if endsBefore(tail, st.Tails[name]) {
			st.Tails[name] = tail
		}
	}
}

// endsBefore compares two results of tailOf. Segment names have one length, and sizes no leading zeros.
func endsBefore(a, b string) bool {
	fileA, sizeA, _ := strings.Cut(a, " ")
	fileB, sizeB, _ := strings.Cut(b, " ")
	return cmp.Or(cmp.Compare(fileA, fileB), cmp.Compare(len(sizeA), len(sizeB)), cmp.Compare(sizeA, sizeB)) < 0
}

// kafkaActivity reports whether Kafka has run since the adoption, and to which replicas it has written.
// A start that failed at the start guard does not count.
func (s *Site) kafkaActivity() (ran bool, written []string, err error) {
	stored, now, err := s.stamps()
	if err != nil {
		return false, nil, err
	}
	ran, written = stored.activity(now)
	return ran, written, nil
}

// activity compares the stamp with a later one. Every run of Kafka writes checkpoints sooner or later, but
// one that was killed early may only have appended.
func (st *stamp) activity(now stamp) (ran bool, written []string) {
	ran = !slices.Equal(now.Checkpoints, st.Checkpoints)
	for _, name := range slices.Sorted(maps.Keys(now.Tails)) {
		old, known := st.Tails[name]
		file, _, _ := strings.Cut(old, " ")
		switch {
		case now.Tails[name] == old:
		// Kafka has written checkpoints, so any changed tail counts as its write.
		case ran:
			written = append(written, name)
		case !known: // without a new checkpoint, a new directory is a copy that someone made
		case slices.Contains(st.Kept, name+"/"+file): // someone has moved a corrupt segment away
		default:
			written = append(written, name)
		}
	}
	return ran || len(written) > 0, written
}
