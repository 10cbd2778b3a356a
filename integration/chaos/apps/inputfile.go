package apps

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// decoders holds the values of plan.Topic.Encoding.
var decoders = map[string]func(string) ([]byte, error){plan.Base64: base64.StdEncoding.DecodeString, plan.Hex: hex.DecodeString}

// ReadInput returns the records of a topic's input file. It ignores blank lines. With an encoding, labels holds the
// text that stands for a value in an application's output, by value.
func ReadInput(t plan.Topic) (records []*kgo.Record, labels map[string]string, err error) {
	text, err := textfile.Read(t.Input)
	if errors.Is(err, textfile.ErrEncoding) {
		err = fmt.Errorf("%w. For binary records, put one on each line in base64, and set `encoding: base64`", err)
	}
	if err != nil {
		return nil, nil, err
	}
	id, err := regexp.Compile(t.ID)
	if err != nil {
		return nil, nil, err
	}
	m := matcher{labels: map[string]string{}}
	for i, line := range strings.Split(text, "\n") {
		if strings.TrimSpace(line) == "" {
			continue
		}
		rec, err := parseLine(t, line, m.labels)
		if err == nil && !id.MatchString(m.textOf(string(rec.Value))) {
			err = fmt.Errorf("does not match the id %s", t.ID)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("line %d of %s %w", i+1, t.Input, err)
		}
		records = append(records, rec)
	}
	if records == nil {
		return nil, nil, fmt.Errorf("%s has no records", t.Input)
	}
	return records, m.labels, nil
}

// parseLine reads `[KEY SEPARATOR]VALUE`. With an encoding, a label and a space may precede the value, and it adds
// that to labels. Its error continues a sentence about the line.
func parseLine(t plan.Topic, line string, labels map[string]string) (*kgo.Record, error) {
	key, value, separated := strings.Cut(line, t.Separator)
	if !separated {
		return nil, fmt.Errorf("lacks the separator %q", t.Separator)
	}
	rec := kgo.KeyStringRecord(key, value)
	if decode := decoders[t.Encoding]; decode != nil {
		value = strings.TrimSpace(value)
		start := strings.LastIndexAny(value, " \t") + 1
		label, encoded := strings.TrimSpace(value[:start]), value[start:]
		var err error
		rec.Key, err = decode(strings.TrimSpace(key))
		if err == nil {
			rec.Value, err = decode(encoded)
		}
		if err != nil {
			return nil, fmt.Errorf("is not valid %s: %w", t.Encoding, err)
		}
		if label == "" && t.ID == "" {
			label = encoded
		}
		if earlier, known := labels[string(rec.Value)]; known && earlier != label {
			return nil, fmt.Errorf("has the same value as the record %.80q, and so needs the same label", earlier)
		}
		labels[string(rec.Value)] = label
	}
	if t.Separator == "" {
		rec.Key = nil
	}
	return rec, nil
}
