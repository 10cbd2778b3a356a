package setting

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Rule describes the valid values of a setting. The configuration APIs call Check. The
// configuration file has its own syntax and messages, and its parser uses only the other fields.
type Rule struct {
	Min, Max int64    // the inclusive range of a number; a Double with Max 0 has no upper limit
	Words    []string // the values of an enumeration
	// Check validates a canonical value. Its error states the valid values, which the reference
	// pages quote.
	Check func(string) error
}

// KafkaMessage is an error that is worded as in Kafka, for clients that match on the text.
type KafkaMessage string

func (m KafkaMessage) Error() string { return string(m) }

// Anything accepts every value.
var Anything = Rule{Check: func(string) error { return nil }}

// Within accepts the integers from lo to hi.
func Within(lo, hi int64) Rule {
	return Rule{Min: lo, Max: hi, Check: func(v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		switch {
		case err == nil && n >= lo && n <= hi:
			return nil
		case hi == math.MaxInt64:
			return fmt.Errorf("expected a 64-bit integer of at least %d", lo)
		}
		return fmt.Errorf("expected an integer from %d to %d", lo, hi)
	}}
}

func atLeast(lo int64) Rule { return Within(lo, math.MaxInt64) }

func oneOf(words ...string) Rule {
	return Rule{Words: words, Check: func(v string) error {
		if !slices.Contains(words, v) {
			return KafkaMessage("String must be one of: " + strings.Join(words, ", "))
		}
		return nil
	}}
}

// ListOf accepts a possibly empty list of the given words.
func ListOf(words ...string) Rule {
	return Rule{Check: func(v string) error {
		for _, item := range ListItems(v) {
			if !slices.Contains(words, item) {
				return fmt.Errorf("expected a list with any of %s", strings.Join(words, ", "))
			}
		}
		return nil
	}}
}

// only accepts the one value that disables an unsupported feature.
func only(value, reason string) Rule {
	return Rule{Check: func(v string) error {
		if !strings.EqualFold(v, value) {
			return fmt.Errorf("expected %q, because %s", value, reason)
		}
		return nil
	}}
}

var boolean = Rule{Check: func(v string) error {
	if !strings.EqualFold(v, "true") && !strings.EqualFold(v, "false") {
		return errors.New("expected true or false")
	}
	return nil
}}

var fraction = Rule{Max: 1, Check: func(v string) error {
	f, err := strconv.ParseFloat(v, 64)
	switch {
	case f < 0:
		return KafkaMessage("Value must be at least 0")
	case f > 1:
		return KafkaMessage("Value must be no more than 1")
	case err != nil || math.IsNaN(f):
		return errors.New("expected a number from 0 to 1")
	}
	return nil
}}

var positive = Rule{Check: func(v string) error {
	if f, err := strconv.ParseFloat(v, 64); err != nil || !(f > 0) {
		return errors.New("expected a number greater than 0")
	}
	return nil
}}

// throttled is a list of partition:broker, or *, or empty (kafka.server.ThrottledReplicaListValidator).
var throttled = Rule{Check: func(v string) error {
	if v == "" || v == "*" {
		return nil
	}
	number := Within(0, math.MaxInt32)
	for item := range strings.SplitSeq(v, ",") {
		p, b, _ := strings.Cut(strings.TrimSpace(item), ":")
		if number.Check(p) != nil || number.Check(b) != nil {
			return errors.New("expected a list of partition:broker pairs, or *")
		}
	}
	return nil
}}

var gzipLevel = Rule{Min: -1, Max: 9, Check: func(v string) error {
	if v != "-1" && Within(1, 9).Check(v) != nil {
		return errors.New("expected -1, or an integer from 1 to 9")
	}
	return nil
}}

var tagNames = Rule{Check: func(v string) error {
	if slices.Contains(ListItems(v), "") {
		return errors.New("expected a list without empty items")
	}
	return nil
}}

var connectionOverrides = Rule{Check: func(v string) error {
	_, err := ParseConnectionOverrides(v)
	return err
}}
