package produce

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/records"
)

// lineFormat holds the flags of `produce` that turn a line into a record.
type lineFormat struct {
	format, key, separator, fixedKey string
	first                            int64
	headers                          []string
	keepCR, tombstones               bool
}

func (l *lineFormat) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVarP(&l.format, "format", "f", "value", "input format: value, or json as printed by consume")
	f.StringVarP(&l.key, "key", "k", "none", "source of record keys: none, number or split")
	f.StringVar(&l.separator, "key-separator", "\t", `separator between key and value, with escapes such as \t; implies --key split`)
	f.Int64Var(&l.first, "first-number", 1, "first key; implies --key number")
	f.StringVar(&l.fixedKey, "fixed-key", "", "use this key for every record")
	f.StringArrayVarP(&l.headers, "header", "H", nil, "add the header name=value to every record; may be repeated")
	f.BoolVar(&l.tombstones, "tombstone", false, "send empty and missing values as null")
	f.BoolVar(&l.keepCR, "keep-cr", false, "keep the carriage return of a CRLF line ending, and a byte order mark; do not convert UTF-16")
}

// resolve applies the flags that imply a key source, and rejects those that would have no effect.
func (l *lineFormat) resolve(changed func(flag string) bool) error {
	if l.key != "none" && l.key != "number" && l.key != "split" {
		return cmdline.Usagef("--key %q: use none, number or split, or --fixed-key", l.key)
	}
	source := ""
	if changed("key") {
		source = "--key " + l.key
	}
	for _, implied := range []struct{ flag, key string }{{"key-separator", "split"}, {"first-number", "number"}, {"fixed-key", "fixed"}} {
		if !changed(implied.flag) {
			continue
		}
		if source != "" && l.key != implied.key {
			return cmdline.Usagef("--%s conflicts with %s", implied.flag, source)
		}
		l.key, source = implied.key, "--"+implied.flag
	}
	if unescaped, err := strconv.Unquote(`"` + l.separator + `"`); err == nil { // otherwise it is literal, such as a lone backslash
		l.separator = unescaped
	}
	switch {
	case l.separator == "":
		return cmdline.Usagef("--key-separator is empty")
	case l.format != "value" && l.format != "json":
		return cmdline.Usagef("--format %q: use value or json", l.format)
	case l.isJSON() && source != "":
		return cmdline.Usagef("--format json takes keys from the input, and conflicts with %s", source)
	}
	for _, h := range l.headers {
		if !strings.Contains(h, "=") {
			return cmdline.Usagef("--header %q is not name=value", h)
		}
	}
	return nil
}

var errLineTooLong = errors.New("is too long (MESSAGE_TOO_LARGE): split it, or raise --max-message-bytes and the topic's max.message.bytes")

// record converts a line to record number n, counted from 1 over all files. valueMissing means that
// its value is null although nobody asked for that. With a key, which it would delete, that is an error.
func (l *lineFormat) record(in inputLine, n int64) (r *kgo.Record, valueMissing bool, err error) {
	if in.tooLong {
		return nil, false, fmt.Errorf("line %d %w", in.number, errLineTooLong)
	}
	line := in.text
	if !l.keepCR {
		line = bytes.TrimSuffix(line, []byte("\r"))
	}
	if l.format != "json" {
		r = &kgo.Record{Value: line}
	} else if r, err = records.ParseJSON(line); errors.Is(err, records.ErrNoValue) && (l.tombstones || r.Key == nil) {
		valueMissing = !l.tombstones
	} else if err != nil {
		return nil, false, fmt.Errorf("line %d is not a record as printed by consume --format json: %w", in.number, err)
	}
	switch l.key {
	case "number":
		r.Key = strconv.AppendInt(nil, l.first+n-1, 10)
	case "fixed":
		r.Key = []byte(l.fixedKey)
	case "split":
		if key, value, ok := bytes.Cut(line, []byte(l.separator)); ok {
			r.Key, r.Value = key, value
		}
	}
	if l.tombstones && len(r.Value) == 0 {
		r.Value = nil
	}
	for _, h := range l.headers {
		name, value, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return r, valueMissing, nil
}
