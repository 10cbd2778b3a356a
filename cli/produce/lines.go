package produce

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

const (
	// jsonExpansion bounds the size of a record in JSON, as a multiple of its size in a batch.
	jsonExpansion = 16
	// maxSkippedBytes bounds the search for the end of an over-long line.
	maxSkippedBytes = 1 << 30
	// maxBatchLines and maxBatchBytes bound the lines that are passed to the producer at once.
	maxBatchLines, maxBatchBytes = 1000, 1 << 20
)

// inputLine is a line without its LF.
type inputLine struct {
	text    []byte
	number  int64 // within its file, from 1
	tooLong bool  // the text was discarded
	garbled bool  // it seems to be UTF-16 or UTF-32 that was not converted, or its conversion met invalid data
	innerCR bool  // the start of the line has a CR that is followed by more than an LF
}

// readLine reads one line, and keeps at most limit bytes in memory.
func readLine(br *bufio.Reader, limit int64) (line inputLine, err error) {
	for size := int64(0); size <= limit+maxSkippedBytes; {
		piece, err := br.ReadSlice('\n')
		if size == 0 {
			line.innerCR = hasInnerCR(piece)
		}
		if size += int64(len(piece)); size > limit {
			line.text, line.tooLong = nil, true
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

// hasInnerCR reports whether text has a CR before its line ending.
func hasInnerCR(text []byte) bool {
	first := bytes.IndexByte(text, '\r')
	return first >= 0 && first < len(bytes.TrimRight(text, "\r\n"))
}

// stripsEncoding reports whether UTF-16 is converted and a byte order mark is dropped.
// --keep-cr asks for the input's exact bytes, so it turns both off, except for JSON, which must be
// UTF-8 to be parsed.
func (l *lineFormat) stripsEncoding() bool { return l.isJSON() || !l.keepCR }

func (l *lineFormat) isJSON() bool { return l.format == "json" }

// skips reports whether a line yields no record. atEnd means that the input ended without an LF.
func (l *lineFormat) skips(line inputLine, atEnd bool) bool {
	switch {
	case line.tooLong: // its text is empty, but it must be reported
		return false
	case l.isJSON():
		return len(bytes.TrimSpace(line.text)) == 0
	}
	return atEnd && len(line.text) == 0
}

// skipsIfLast reports whether a line yields a record only if another line follows: with --key split,
// a blank line at the end of a file is not a record.
func (l *lineFormat) skipsIfLast(line inputLine) bool {
	blank := len(line.text) == 0 || string(line.text) == "\r"
	return l.key == "split" && blank && !line.tooLong
}

// readLines sends the lines of r in batches.
func (o produceOptions) readLines(ctx context.Context, r io.Reader, out chan<- []inputLine) error {
	limit := int64(o.maxMessage) + int64(len(o.line.separator))
	if o.line.isJSON() {
		limit *= jsonExpansion
	}
	converted := false
	if o.line.stripsEncoding() {
		r, converted = textfile.NewReader(r)
	}
	br := bufio.NewReaderSize(r, 1<<20)
	var batch []inputLine
	var blank *inputLine // held back until it is known not to be the last line
	size := 0
	for number := int64(1); ; number++ {
		line, err := readLine(br, limit)
		atEnd := err != nil
		line.number = number
		invalid := converted && bytes.Contains(line.text, []byte("\uFFFD")) // the decoder's replacement character
		// The little-endian mark of UTF-32 begins with that of UTF-16, and the converted text looks like UTF-16.
		isUTF32 := bytes.HasPrefix(line.text, []byte("\x00\x00\xfe\xff"))
		line.garbled = invalid || isUTF32 || textfile.LooksLikeUTF16(line.text)
		mayStartFile := number == 1 || o.line.isJSON() // concatenated JSON files have a mark each
		if mayStartFile && o.line.stripsEncoding() {
			line.text = bytes.TrimPrefix(line.text, []byte(textfile.ByteOrderMark))
		}
		if !o.line.skips(line, atEnd) {
			if blank != nil {
				batch, blank = append(batch, *blank), nil
			}
			if o.line.skipsIfLast(line) {
				blank = new(line)
			} else {
				batch, size = append(batch, line), size+len(line.text)
			}
		}
		full := len(batch) >= maxBatchLines || size > maxBatchBytes
		mayBlock := br.Buffered() == 0 // do not delay typed lines until the next read returns
		if due := full || mayBlock || atEnd; due && len(batch) > 0 {
			select {
			case out <- batch:
				batch, size = make([]inputLine, 0, len(batch)), 0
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
