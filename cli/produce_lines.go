package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
)

const (
	byteOrderMark = "\ufeff"
	// jsonExpansion bounds the size of a record in JSON, as a multiple of its size in a batch.
	jsonExpansion = 16
	// maxSkippedBytes bounds the search for the end of an over-long line.
	maxSkippedBytes = 1 << 30
)

// inputLine is a line without its LF.
type inputLine struct {
	text    []byte
	number  int64 // within its file, from 1
	tooLong bool  // the text was discarded
	garbled bool  // it seems to be UTF-16 that was not converted, or its conversion met invalid data
}

// readLine reads one line, and keeps at most limit bytes in memory.
func readLine(br *bufio.Reader, limit int64) (line inputLine, err error) {
	for size := int64(0); size <= limit+maxSkippedBytes; {
		piece, err := br.ReadSlice('\n')
		if size += int64(len(piece)); size > limit {
			line = inputLine{tooLong: true}
		} else {
			line.text = append(line.text, piece...)
		}
		if err != bufio.ErrBufferFull {
			line.text = bytes.TrimSuffix(line.text, []byte("\n"))
			return line, err
		}
	}
	return line, errors.New("no line ending within 1 GiB: the input must have one record per line")
}

// readLines sends the lines of r in batches.
func (o produceOptions) readLines(ctx context.Context, r io.Reader, out chan<- []inputLine) error {
	isJSON := o.line.format == "json"
	limit := int64(o.maxMessage) + int64(len(o.line.separator))
	if isJSON {
		limit *= jsonExpansion
	}
	converted := false
	if isJSON || !o.line.keepCR {
		r, converted = decodeText(r)
	}
	br := bufio.NewReaderSize(r, 1<<20)
	var batch []inputLine
	var blank *inputLine // held back until it is known not to be the last line
	size := 0
	for number := int64(1); ; number++ {
		line, err := readLine(br, limit)
		line.number = number
		line.garbled = looksLikeUTF16(line.text) || converted && bytes.Contains(line.text, []byte("\uFFFD"))
		if isJSON || number == 1 && !o.line.keepCR { // concatenated JSON files have several marks
			line.text = bytes.TrimPrefix(line.text, []byte(byteOrderMark))
		}
		empty := len(line.text) == 0 && err != nil || isJSON && len(bytes.TrimSpace(line.text)) == 0
		if line.tooLong || !empty {
			if blank != nil {
				batch, blank = append(batch, *blank), nil
			}
			if o.line.key == "split" && !line.tooLong && (len(line.text) == 0 || string(line.text) == "\r") {
				blank = new(line)
			} else {
				batch, size = append(batch, line), size+len(line.text)
			}
		}
		// With nothing buffered the next read may block, so typed lines are sent at once.
		if len(batch) > 0 && (len(batch) >= 1000 || size > 1<<20 || br.Buffered() == 0 || err != nil) {
			select {
			case out <- batch:
				batch, size = nil, 0
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}
