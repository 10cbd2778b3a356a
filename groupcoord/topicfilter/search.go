package topicfilter

import (
	"errors"
	"fmt"
)

// searchSteps is what all matches of a Search may cost together, some seconds: a hundred thousand ordinary names take a hundredth of it.
const searchSteps = 1 << 30

// Search is an expression for names that are no topics, such as transactional ids. They may be long and many, so nothing is remembered of them, and what
// they cost says nothing about the same expression as a Filter. One goroutine uses it, once.
type Search struct {
	filter *Filter
	left   int
}

// NewSearch reads an expression.
func NewSearch(text string) (*Search, error) {
	if len(text) > MaxSize {
		return nil, fmt.Errorf("it has %d bytes, at most %d are allowed", len(text), MaxSize)
	}
	f, err := compile(text)
	if err != nil {
		return nil, err
	}
	return &Search{f, searchSteps}, nil
}

// Match reports whether the expression means a name. Once Err has an error it means none.
func (s *Search) Match(name string) bool { return s.left >= 0 && s.filter.run(name, &s.left) }

// Err tells that not all names could be matched.
func (s *Search) Err() error {
	if s.left < 0 {
		return errors.New("it is too complex to match against this many names")
	}
	return nil
}
