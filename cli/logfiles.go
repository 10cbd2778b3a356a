package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/records"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/terminal"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

func (a *app) logCommand() *cobra.Command {
	return group("log", "Inspect the log segments of a stopped broker", a.logVerify(), a.logDump())
}

// logSelector holds the flag that chooses between the two sets of logs in a migrated log directory.
type logSelector struct{ kafkaFiles bool }

func (s *logSelector) addFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&s.kafkaFiles, "kafka-files", false,
		"in a migrated log directory, read the files that Kafka left instead of the node's")
}

func (s *logSelector) dirs(out *output.Printer, path string) ([]string, error) {
	if s.kafkaFiles {
		return logDirs(path)
	}
	live, err := livePath(out, path)
	if errors.Is(err, livedata.ErrStale) {
		return nil, fmt.Errorf("%w; --kafka-files reads the old files", err)
	} else if err != nil {
		return nil, err
	}
	return logDirs(live)
}

// logDirs returns path if it is a partition directory, or all partition directories if it is a data
// directory. It fails if a running broker may be using them.
func logDirs(path string) ([]string, error) {
	fsys := vfs.OS()
	unused := log.IsSetAside(filepath.Base(path)) || log.IsKept(filepath.Base(path)) // a running broker does not write to these
	// The broker's lock is in path if that is a data directory, and two levels up if path is
	// partitions/<partition>. It is only tested, and is not held while the logs are read.
	for _, root := range []string{path, filepath.Dir(filepath.Dir(filepath.Clean(path)))} {
		lock := filepath.Join(root, ".lock")
		if _, err := fsys.Stat(lock); err != nil || root != path && unused {
			continue
		}
		held, err := fsys.Lock(lock)
		if errors.Is(err, vfs.ErrLocked) {
			return nil, fmt.Errorf("a broker is using %s: stop it first, or restart it in maintenance mode (barnabas.maintenance=true)", root)
		}
		if err != nil {
			return nil, err
		}
		if err := held.Close(); err != nil {
			return nil, err
		}
	}
	if found, err := filepath.Glob(filepath.Join(path, "*.log")); err != nil || len(found) > 0 {
		return []string{path}, err
	}
	// barnabas keeps partition directories in partitions/, and Kafka directly in the data directory.
	for _, below := range []string{"partitions", "."} {
		found, err := filepath.Glob(filepath.Join(path, below, "*-*", "*.log"))
		if err != nil {
			return nil, err
		}
		var dirs []string
		for _, f := range found {
			if d := filepath.Dir(f); !log.IsUnfinished(d) && (len(dirs) == 0 || dirs[len(dirs)-1] != d) {
				dirs = append(dirs, d)
			}
		}
		if dirs != nil {
			return dirs, nil
		}
	}
	return nil, fmt.Errorf("%s is neither a partition's directory nor a broker's data directory (log.dirs)", path)
}

// logCheck is the result of `log verify` for one partition directory. A torn tail is an incomplete last
// write, as a crash leaves it. It is listed in Damaged, but does not count as corruption.
type logCheck struct {
	Dir     string    `json:"directory"`
	Start   id.Offset `json:"start"`
	End     id.Offset `json:"end"`
	Bytes   int64     `json:"bytes"`
	Torn    bool      `json:"tornTail,omitempty"`
	Damaged []string  `json:"damaged,omitempty"`
}

func (a *app) logVerify() *cobra.Command {
	var logs logSelector
	cmd := &cobra.Command{
		Use:   "verify DIRECTORY...",
		Short: "Check every record batch for corruption",
		Args:  cobra.MinimumNArgs(1),
		Long: "Check every batch of every segment, without modifying anything. DIRECTORY is a partition directory or a broker's data directory.\n" +
			"A torn tail is an incomplete write left by a crash, not corruption: the broker truncates it at the next start.",
		Example: "  barnabas log verify /var/lib/barnabas",
		RunE: func(cmd *cobra.Command, paths []string) error {
			var all []logCheck
			bad, fsys := 0, log.WithJournals(vfs.OS())
			for _, p := range paths {
				dirs, err := logs.dirs(a.out, p)
				if err != nil {
					return err
				}
				for _, d := range dirs {
					if err := cmd.Context().Err(); err != nil {
						return err
					}
					got, err := log.Inspect(fsys, d, nil)
					if err != nil {
						return err
					}
					c := logCheck{Dir: d, Start: got.Start, End: got.End, Bytes: got.Bytes, Torn: got.Torn}
					for _, e := range got.Damaged {
						c.Damaged = append(c.Damaged, e.Error())
					}
					if len(c.Damaged) > 0 && !c.Torn {
						bad++
					}
					all = append(all, c)
				}
			}
			if err := printChecks(a.out, all); err != nil {
				return err
			}
			if bad > 0 {
				return fmt.Errorf("%d of %d logs are corrupt: start the broker; when it reads a corrupt batch, it restores the data from the other replicas",
					bad, len(all))
			}
			return nil
		},
	}
	logs.addFlag(cmd)
	return cmd
}

func printChecks(out *output.Printer, all []logCheck) error {
	if out.IsJSON() {
		return out.JSON(all)
	}
	for _, c := range all {
		state := "intact"
		switch {
		case c.Torn:
			state = "intact, with a torn tail"
		case len(c.Damaged) > 0:
			state = "CORRUPT"
		}
		fmt.Fprintf(out.Stdout, "%s: offsets %d to %d, %d bytes: %s\n", c.Dir, c.Start, c.End, c.Bytes, state)
		for _, d := range c.Damaged {
			fmt.Fprintf(out.Stdout, "  %s\n", d)
		}
	}
	return nil
}

func (a *app) logDump() *cobra.Command {
	var from int64
	var count int
	var showRecords bool
	var logs logSelector
	cmd := &cobra.Command{
		Use:     "dump DIRECTORY",
		Short:   "Print the batches of a partition, or its records",
		Args:    cobra.ExactArgs(1),
		Long:    "Print the batches or records of a partition, one per line. With -o json each line is a JSON object.",
		Example: "  barnabas log dump /var/lib/barnabas/partitions/orders-3 --records --offset 1200 --count 10",
		RunE: func(cmd *cobra.Command, args []string) error {
			dirs, err := logs.dirs(a.out, args[0])
			if err != nil {
				return err
			}
			if len(dirs) > 1 {
				return usagef("%s contains %d partitions: specify one, such as %s", args[0], len(dirs), dirs[0])
			}
			codecs, left := record.NewCodecs(0), count
			got, err := log.Inspect(log.WithJournals(vfs.OS()), dirs[0], func(segment id.Offset, at int64, b record.Batch) error {
				if err := cmd.Context().Err(); err != nil {
					return err
				}
				if int64(b.LastOffset()) < from || count > 0 && left <= 0 {
					return nil
				}
				if !showRecords {
					left--
					return dumpBatch(a.out, b, segment, at)
				}
				return dumpRecords(a.out, codecs, b, id.Offset(from), count, &left)
			})
			if err != nil {
				return err
			}
			for _, d := range got.Damaged {
				fmt.Fprintf(a.out.Stderr, "%v\n", d)
			}
			if len(got.Damaged) > 0 && !got.Torn {
				return fmt.Errorf("%s is corrupt: other replicas may have the missing records", dirs[0])
			}
			return nil
		},
	}
	logs.addFlag(cmd)
	f := cmd.Flags()
	f.Int64Var(&from, "offset", 0, "first offset to print")
	f.IntVarP(&count, "count", "n", 0, "maximum number of entries to print; 0: all")
	f.BoolVar(&showRecords, "records", false, "print records, not batches")
	return cmd
}

// dumpedBatch is a line of log dump.
type dumpedBatch struct {
	First         id.Offset `json:"firstOffset"`
	Last          id.Offset `json:"lastOffset"`
	Records       int       `json:"records"`
	LeaderEpoch   int32     `json:"leaderEpoch"`
	ProducerID    int64     `json:"producerId"`
	ProducerEpoch int16     `json:"producerEpoch"`
	Sequence      int32     `json:"sequence"`
	Transactional bool      `json:"transactional,omitempty"`
	Marker        string    `json:"marker,omitempty"` // commit or abort
	Compression   string    `json:"compression"`
	Timestamp     int64     `json:"timestamp"` // the latest, in milliseconds
	Segment       id.Offset `json:"segment"`
	Position      int64     `json:"position"`
	Bytes         int       `json:"bytes"`
}

func dumpBatch(out *output.Printer, b record.Batch, segment id.Offset, at int64) error {
	if out.IsJSON() {
		return terminal.NewJSONEncoder(out.Data()).Encode(dumpedBatch{
			First:         b.BaseOffset(),
			Last:          b.LastOffset(),
			Records:       b.Count(),
			LeaderEpoch:   int32(b.LeaderEpoch()),
			ProducerID:    b.ProducerID(),
			ProducerEpoch: b.ProducerEpoch(),
			Sequence:      b.BaseSequence(),
			Transactional: b.IsTransactional(),
			Marker:        marker(b),
			Compression:   b.Codec().String(),
			Timestamp:     b.MaxTimestamp(),
			Segment:       segment,
			Position:      at,
			Bytes:         len(b),
		})
	}
	_, err := fmt.Fprintf(out.Stdout, "offsets %d to %d  records %d  epoch %d  producer %d/%d sequence %d  %s%v  %s  segment %d at %d, %d bytes\n",
		b.BaseOffset(), b.LastOffset(), b.Count(), b.LeaderEpoch(),
		b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(),
		transactional(b), b.Codec(), stamp(b.MaxTimestamp()), segment, at, len(b))
	return err
}

// marker returns "commit" or "abort" for a transaction marker, and "" for any other batch.
func marker(b record.Batch) string {
	switch m, ends := b.Marker(); {
	case !ends:
		return ""
	case m.Commit:
		return "commit"
	}
	return "abort"
}

// dumpedRecord is a line of log dump --records.
type dumpedRecord struct {
	Offset    id.Offset `json:"offset"`
	Timestamp int64     `json:"timestamp"` // milliseconds
	records.Pair
	Headers  []records.Pair `json:"headers,omitempty"`
	Marker   string         `json:"marker,omitempty"` // commit or abort: it ends a transaction
	Producer int64          `json:"producerId"`
}

// transactional returns the dump label of a marker or a transactional batch, or "".
func transactional(b record.Batch) string {
	m, ends := b.Marker()
	switch {
	case ends:
		return fmt.Sprintf("%s marker of coordinator epoch %d  ", marker(b), m.CoordinatorEpoch)
	case b.IsTransactional():
		return "transactional  "
	}
	return ""
}

// dumpRecords prints the records or the marker of b from offset from, and decrements left for each. left
// limits the output only if count is positive.
func dumpRecords(out *output.Printer, codecs *record.Codecs, b record.Batch, from id.Offset, count int, left *int) error {
	if m, ok := b.Marker(); ok {
		if b.BaseOffset() < from || count > 0 && *left <= 0 {
			return nil
		}
		*left--
		if out.IsJSON() {
			return terminal.NewJSONEncoder(out.Data()).Encode(dumpedRecord{
				Offset:    b.BaseOffset(),
				Timestamp: m.Timestamp,
				Marker:    marker(b),
				Producer:  m.ProducerID,
			})
		}
		_, err := fmt.Fprintf(out.Stdout, "%d  %s  producer %d: %s\n",
			b.BaseOffset(), stamp(m.Timestamp), m.ProducerID, strings.TrimSpace(transactional(b)))
		return err
	}
	decoded, err := codecs.Records(b)
	if err != nil {
		return err
	}
	var rec record.Record
	for {
		more, err := decoded.Next(&rec)
		if !more || count > 0 && *left <= 0 {
			return err
		}
		if rec.Offset < from {
			continue
		}
		*left--
		if out.IsJSON() {
			var headers []records.Pair
			for _, h := range rec.FirstHeaders(rec.HeaderCount()) {
				headers = append(headers, records.PairOf([]byte(h.Key), h.Value))
			}
			err = terminal.NewJSONEncoder(out.Data()).Encode(dumpedRecord{
				Offset:    rec.Offset,
				Timestamp: rec.Timestamp,
				Pair:      records.PairOf(rec.Key, rec.Value),
				Headers:   headers,
				Producer:  b.ProducerID(),
			})
		} else {
			_, err = fmt.Fprintf(out.Stdout, "%d  %s  %s  %s\n", rec.Offset, stamp(rec.Timestamp), quoted(rec.Key), quoted(rec.Value))
		}
		if err != nil {
			return err
		}
	}
}

func stamp(ms int64) string {
	if ms == record.NoTimestamp {
		return "no timestamp"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

func quoted(p []byte) string {
	if p == nil {
		return "null"
	}
	return strings.ToValidUTF8(fmt.Sprintf("%q", p), "?")
}
