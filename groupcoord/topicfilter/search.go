package topicfilter

import (
	"errors"
	"fmt"
)

// searchSteps is a Search's total budget, a few seconds. 100,000 typical names use 1% of it.
const searchSteps = 1 << 30

// Search matches names other than topics, such as transactional IDs. They may be long and numerous,
// so it caches nothing and shares no state with Filters. It serves one search on one goroutine.
type Search struct {
	filter *Filter
	left   int
}

// NewSearch compiles an expression.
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

// Match reports whether a name matches. It returns false once the budget is spent.
func (s *Search) Match(name string) bool { return s.left >= 0 && s.filter.run(name, &s.left) }

// Err returns an error if the budget ran out.
func (s *Search) Err() error {
	if s.left < 0 {
		return errors.New("it is too complex to match against this many names")
	}
	return nil
}
