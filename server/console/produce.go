package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var writeRecord = change{name: "write-record", title: "Produce a record", up: toTopic,
	form: func(v *visit, s formValues) ([]input, error) {
		_, err := topicNamed(v, s.get("topic"))
		return []input{
			topicInput(s),
			{Name: "key", Label: "Key", Value: s.get("key"), Optional: true, Exact: true, Help: "Leave empty for a null key."},
			{Name: "value", Label: "Value", Value: s.get("value"), Optional: true, Exact: true, Rows: 8},
			{
				Name:     "tombstone",
				Label:    "Tombstone",
				Value:    s.get("tombstone"),
				Optional: true,
				Checkbox: true,
				Help:     "Send a null value, which deletes the key from a compacted topic.",
			},
			{
				Name:     "headers",
				Label:    "Headers",
				Value:    s.get("headers"),
				Optional: true,
				Exact:    true,
				Rows:     3,
				Help:     "One name=value per line.",
			},
			{
				Name:     "partition",
				Label:    "Partition",
				Value:    s.get("partition"),
				Optional: true,
				Help:     "Leave empty to partition by key. Records without a key go to partition 0.",
			},
		}, err
	},
	plan: planRecord}

func planRecord(v *visit, s formValues) (*plan, error) {
	t, err := topicNamed(v, s.get("topic"))
	if err != nil {
		return nil, err
	}
	r, err := parseRecord(s)
	if err != nil {
		return nil, err
	}
	r.Timestamp = v.now.UnixMilli()
	to, leader, err := partitionFor(v, t, s.get("key"), s.get("partition"))
	if err != nil {
		return nil, err
	}
	kind := "record"
	if r.Value == nil {
		kind = "tombstone"
	}
	p := &plan{Does: fmt.Sprintf("The %s will be written to partition %d of %s.", kind, to, t.Name), Details: previewRecord(&r),
		Command: produceCommand(t.Name, to, &r), Button: "Produce", Next: pageLink{"Browse records", link("topics", t.Name, "records")}}
	p.basis = []any{t.ID, to}
	p.do = func() error {
		batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{r})
		if err != nil {
			return err
		}
		req := kmsg.NewPtrProduceRequest()
		in := kmsg.NewProduceRequestTopic()
		at := kmsg.NewProduceRequestTopicPartition()
		req.SetVersion(9)
		req.Acks, req.TimeoutMillis = -1, changeMillis
		at.Partition, at.Records, in.Topic = to, batch, t.Name
		in.Partitions = append(in.Partitions, at)
		req.Topics = append(req.Topics, in)
		resp, err := ask[*kmsg.ProduceResponse](v, leader, req)
		if err != nil {
			return err
		}
		return firstError(resp.Topics, func(t *kmsg.ProduceResponseTopic) error {
			return firstError(t.Partitions, func(in *kmsg.ProduceResponseTopicPartition) error {
				p.Done = fmt.Sprintf("The record is at offset %s of partition %d.", number(in.BaseOffset), to)
				return changeError(in.ErrorCode, in.ErrorMessage)
			})
		})
	}
	return p, nil
}

// parseRecord reads the form. Browsers submit every line break as CRLF; the record gets LF.
func parseRecord(s formValues) (r record.Record, err error) {
	lines := func(name string) string { return strings.ReplaceAll(s.get(name), "\r\n", "\n") }
	key, value := s.get("key"), lines("value")
	if !utf8.ValidString(key) || !utf8.ValidString(value) || !utf8.ValidString(s.get("headers")) {
		return r, errors.New("the form accepts only UTF-8: use barnabas produce for binary data")
	}
	if key != "" {
		r.Key = []byte(key)
	}
	switch tombstone := s.get("tombstone"); {
	case tombstone == "":
		r.Value = []byte(value)
	case tombstone != "on":
		return r, fmt.Errorf("tombstone: %q is neither on nor empty", tombstone)
	case value != "":
		return r, errors.New("a tombstone has no value: clear the value or the Tombstone box")
	}
	var headers []record.Header
	for i, line := range strings.Split(lines("headers"), "\n") {
		if strings.TrimSpace(line) == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return r, fmt.Errorf("headers: line %d is not name=value", i+1)
		}
		if len(headers) == maxHeaders {
			return r, fmt.Errorf("the form accepts %d headers: use barnabas produce for more", maxHeaders)
		}
		headers = append(headers, record.Header{Key: name, Value: []byte(value)})
	}
	r.SetHeaders(headers)
	return r, nil
}

func previewRecord(r *record.Record) *list[detail] {
	part := func(name string, p []byte) detail {
		if p == nil {
			return detail{What: name, Now: "null"}
		}
		return detail{What: name, Now: display.Bytes(int64(len(p))), Then: string(p)}
	}
	rows := []detail{part("Key", r.Key), part("Value", r.Value)}
	for _, h := range r.Headers() {
		rows = append(rows, part("Header "+h.Key, h.Value))
	}
	return &list[detail]{Name: "Record", Rows: rows, columns: []column[detail]{
		{name: "Part", render: func(d *detail) cell { return text(d.What) }},
		{name: "Content", class: "verbatim", render: func(d *detail) cell { return text(d.Then) }},
		{name: "Size", class: "n", render: func(d *detail) cell { return text(d.Now) }},
	}}
}

// produceCommand passes the record on standard input, which keeps it out of the log of changes.
func produceCommand(topic string, partition int32, r *record.Record) command {
	nullable := func(p []byte) any {
		if p == nil {
			return nil
		}
		return string(p)
	}
	fields := map[string]any{"key": nullable(r.Key), "value": nullable(r.Value)}
	var headers []map[string]any
	for _, h := range r.Headers() {
		headers = append(headers, map[string]any{"key": h.Key, "value": nullable(h.Value)})
	}
	if headers != nil {
		fields["headers"] = headers
	}
	line, _ := json.Marshal(fields) // strings always encode
	return command{before: `printf '%s\n' ` + shell.Word(string(line)) + " | ",
		line: shell.Barnabas("produce").With("--topic", topic).With("--partition", partition).With("--format", "json")}
}

// partitionFor finds where a record belongs: in the partition that is asked for, or where producers
// put its key.
func partitionFor(v *visit, t *state.Topic, key, asked string) (n int32, leader id.BrokerID, err error) {
	if key != "" {
		n = request.PartitionOf([]byte(key), t.Partitions)
	}
	if asked != "" {
		of, err := partitionsOf(v, t.Name, asked)
		if err != nil {
			return 0, 0, err
		}
		if len(of) > 1 {
			return 0, 0, errors.New("specify a single partition")
		}
		n = of[0].Partition
	}
	p, ok := v.view.Partition(t.Name, n)
	if !ok || p.Leader == id.NoBroker {
		return 0, 0, fmt.Errorf("partition %d has no leader now", n)
	}
	return n, p.Leader, nil
}
