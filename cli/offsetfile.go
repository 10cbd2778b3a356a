package cli

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// readOffsets reads what `group reset-offsets` prints with --export or -o json.
func readOffsets(file string) (offsets kadm.Offsets, err error) {
	content, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	parse := parseOffsetsCSV
	if strings.HasPrefix(strings.TrimSpace(content), "[") {
		parse = parseOffsetsJSON
	}
	if offsets, err = parse(content); err == nil && len(offsets) == 0 {
		err = errors.New("expected lines of topic,partition,offset, but the file has none")
	}
	return offsets, err
}

func parseOffsetsJSON(content string) (offsets kadm.Offsets, err error) {
	var entries []struct {
		Topic             string
		Partition, Offset json.Number
	}
	if err := json.Unmarshal([]byte(content), &entries); err != nil {
		return nil, fmt.Errorf("expected the output of reset-offsets -o json: %w", err)
	}
	for i, e := range entries {
		if err := addOffsetRow(&offsets, []string{e.Topic, e.Partition.String(), e.Offset.String()}); err != nil {
			return nil, fmt.Errorf("entry %d %w", i+1, err)
		}
	}
	return offsets, nil
}

// parseOffsetsCSV also accepts what spreadsheets add: a header, empty rows and other separators.
func parseOffsetsCSV(content string) (offsets kadm.Offsets, err error) {
	r := csv.NewReader(strings.NewReader(content))
	r.FieldsPerRecord = -1
	rows := strings.TrimSpace(content)
	if i := strings.IndexAny(rows, ",;\t"); i >= 0 { // none is valid in a topic name
		r.Comma = rune(rows[i])
	}
	r.TrimLeadingSpace = r.Comma != '\t'
	for {
		row, err := r.Read()
		if err == io.EOF {
			return offsets, nil
		} else if err != nil {
			return nil, fmt.Errorf("expected lines of topic,partition,offset: %w", err)
		}
		for i := range row {
			row[i] = strings.TrimSpace(row[i])
		}
		if joined := strings.Join(row, ""); joined == "" || strings.EqualFold(joined, "TopicPartitionOffset") {
			continue
		}
		if err := addOffsetRow(&offsets, row); err != nil {
			line, _ := r.FieldPos(0)
			return nil, fmt.Errorf("line %d %w", line, err)
		}
	}
}

func addOffsetRow(offsets *kadm.Offsets, row []string) error {
	if len(row) < 3 || strings.Join(row[3:], "") != "" {
		return fmt.Errorf("is not topic,partition,offset: %.40q", row)
	}
	partition, badPartition := strconv.ParseUint(row[1], 10, 31)
	offset, badOffset := strconv.ParseUint(row[2], 10, 63)
	if row[0] == "" || badPartition != nil || badOffset != nil {
		return fmt.Errorf("is not topic,partition,offset with plain whole numbers: %.40q", row)
	}
	if _, twice := offsets.Lookup(row[0], int32(partition)); twice {
		return fmt.Errorf("repeats %s-%d", row[0], partition)
	}
	offsets.AddOffset(row[0], int32(partition), int64(offset), -1)
	return nil
}
