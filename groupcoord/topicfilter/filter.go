// Package topicfilter matches topic names against regular expressions at bounded cost, for KIP-848
// subscriptions and the filters of ZooKeeper-based consumers.
//
// The coordinator matches repeatedly while all groups wait, so Filters and their results are cached
// process-wide, and callers fill the cache beforehand with Learn. A Filter is safe for concurrent
// use; a Search is not.
//
// The syntax is RE2's. Package regexp cannot limit a match, whose cost is the expression's size
// times the name's length, so this package runs the compiled program itself.
package topicfilter

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"
)

const (
	// MaxSize is the longest expression, in bytes.
	MaxSize = 32 << 10
	// maxSteps is the budget for matching one name, about 0.2 ms. A typical expression takes a few
	// steps per character, and an alternation a few per alternative.
	maxSteps = 50_000
	// maxKnown limits the cache of all filters, in names of about unit bytes each. maxProgram
	// limits one compiled filter, in bytes: a class such as \pL has hundreds of ranges.
	maxKnown        = 1 << 20
	unit            = 64
	maxProgram      = 2 << 20
	instructionSize = 56
	// maxWide limits the number of large Unicode classes. Case folding makes the parser visit each
	// of their letters, which takes 10 ms per class.
	maxWide = 8
)

// Filter is an expression that must match a whole topic name. It is safe for concurrent use.
type Filter struct {
	mu     sync.Mutex // guards the maps and the thread sets; taken before the lock of filters
	prog   *syntax.Prog
	known  map[string]bool // result by topic name
	costly map[string]bool // names in known that exceeded maxSteps
	at     threads         // scratch space of run: the states before the current character
	next   threads         // and those after it
}

// filters caches filters by expression, so that all users share their results.
var filters struct {
	sync.Mutex
	all   map[string]compiled
	known int // estimated size in multiples of unit; above maxKnown, the next new expression empties the cache
}

// compiled is a cached result of compile.
type compiled struct {
	filter *Filter
	err    error
}

// Compile returns the shared Filter for an expression.
func Compile(text string) (*Filter, error) {
	if len(text) > MaxSize {
		return nil, fmt.Errorf("it has %d bytes, at most %d are allowed", len(text), MaxSize)
	}
	filters.Lock()
	c, ok := filters.all[text]
	filters.Unlock()
	if ok {
		return c.filter, c.err
	}
	c.filter, c.err = compile(text) // may be slow, so it runs without the lock
	filters.Lock()
	defer filters.Unlock()
	if first, ok := filters.all[text]; ok {
		return first.filter, first.err
	}
	if filters.all == nil || filters.known > maxKnown {
		filters.all, filters.known = map[string]compiled{}, 0
	}
	filters.all[text] = c
	filters.known += 10 + (len(text)+c.filter.size())/unit
	return c.filter, c.err
}

// wide matches a Unicode class, or a range that ends beyond ASCII.
var wide = regexp.MustCompile(`\\[pP]|-\\x\{|-[^\x00-\x7f]`)

func compile(text string) (*Filter, error) {
	if len(wide.FindAllStringIndex(text, maxWide+1)) > maxWide {
		return nil, fmt.Errorf("it is too complex: it has more than %d Unicode classes or ranges", maxWide)
	}
	if _, err := syntax.Parse(text, syntax.Perl); err != nil { // unwrapped first, to reject "a)(b"
		return nil, err
	}
	re, err := syntax.Parse(`\A(?:`+text+`)\z`, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if n := instructionCount(re); n > maxProgram/instructionSize {
		return nil, fmt.Errorf("it is too complex: its repetitions expand to %d terms", n)
	}
	prog, err := syntax.Compile(re.Simplify())
	if err != nil {
		return nil, err
	}
	f := &Filter{prog: prog, known: map[string]bool{}, costly: map[string]bool{}}
	if f.size() > maxProgram {
		return nil, fmt.Errorf("it is too complex: it takes %d bytes of memory", f.size())
	}
	return f, nil
}

// instructionCount estimates the length of an expression's compiled program.
func instructionCount(re *syntax.Regexp) (n int) {
	for _, sub := range re.Sub {
		n += instructionCount(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpConcat:
		return n
	case syntax.OpAlternate:
		return n + len(re.Sub) - 1
	case syntax.OpRepeat:
		return n*max(re.Min, re.Max, 1) + max(re.Max-re.Min, 1)
	}
	return n + 1
}

// size estimates the bytes used by the program and its matching state.
func (f *Filter) size() (n int) {
	if f == nil {
		return 0
	}
	for i := range f.prog.Inst {
		n += instructionSize + 4*len(f.prog.Inst[i].Rune)
	}
	return n
}

// Old converts a ZooKeeper-based consumer's filter to an expression, as kafka.consumer.TopicFilter
// does: it drops spaces and outer quotes, and treats commas as alternation.
func Old(list string) string {
	s := strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(list), ",", "|"), " ", "")
	return strings.TrimRight(strings.TrimLeft(s, `"'`), `"'`)
}

// All is the visibility predicate of a client that may see every topic.
func All(string) bool { return true }

// Check returns an expression's compile error, or else its Filter's Err.
func Check(text string, sees func(topic string) bool) error {
	f, err := Compile(text)
	if err != nil {
		return err
	}
	return f.Err(sees)
}

// Match reports whether a topic matches. It returns false if the budget runs out; see GaveUp.
func (f *Filter) Match(topic string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	match, known := f.known[topic]
	if known {
		return match
	}
	left := maxSteps
	match = f.run(topic, &left)
	if len(f.known) >= maxKnown/8 {
		clear(f.known)
		clear(f.costly)
	}
	if left < 0 {
		f.costly[topic] = true
	}
	f.known[topic] = match
	filters.Lock()
	filters.known++
	filters.Unlock()
	return match
}

// GaveUp reports whether an earlier Match of topic ran out of budget.
func (f *Filter) GaveUp(topic string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.costly[topic]
}

// Err returns an error if matching a topic visible to the client ran out of budget. Hidden topics
// are ignored: an expression that is costly only for a certain prefix could probe their names.
func (f *Filter) Err(sees func(topic string) bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for topic := range f.costly {
		if sees(topic) {
			return fmt.Errorf("it is too complex: a topic cannot be matched in %d steps", maxSteps)
		}
	}
	return nil
}

// Learn caches the results for topics, and stops at the first that exceeds the budget.
func (f *Filter) Learn(topics func(yield func(name string) bool)) {
	topics(func(name string) bool {
		f.Match(name)
		return !f.GaveUp(name)
	})
}

// threads is the set of active NFA states, as instruction indexes.
type threads struct {
	pcs  []uint32
	seen []uint32 // per instruction: the round in which it was added
	now  uint32   // the current round; clear starts the next
}

func (t *threads) clear(n int) {
	if t.seen == nil {
		t.seen = make([]uint32, n)
	}
	t.pcs = t.pcs[:0]
	t.now++
}

// run simulates the NFA (Thompson's algorithm), decrementing *left for each step. It gives up when
// *left becomes negative.
func (f *Filter) run(name string, left *int) (match bool) {
	f.at.clear(len(f.prog.Inst))
	runes := []rune(name)
	if len(runes) == 0 {
		return false // no topic has such a name
	}
	_ = f.follow(&f.at, uint32(f.prog.Start), syntax.EmptyOpContext(-1, runes[0]), left)
	for i, r := range runes {
		after := rune(-1)
		if i+1 < len(runes) {
			after = runes[i+1]
		}
		here := syntax.EmptyOpContext(r, after)
		f.next.clear(len(f.prog.Inst))
		match = false
		for _, pc := range f.at.pcs {
			if *left--; *left < 0 {
				return false
			}
			if in := &f.prog.Inst[pc]; in.MatchRune(r) {
				match = f.follow(&f.next, in.Out, here, left) || match
			}
		}
		f.at, f.next = f.next, f.at
	}
	return match && *left >= 0
}

// follow adds the epsilon closure of pc, and reports whether it contains the match state.
func (f *Filter) follow(to *threads, pc uint32, here syntax.EmptyOp, left *int) (end bool) {
	for stack := []uint32{pc}; len(stack) > 0 && *left >= 0; {
		pc, stack = stack[len(stack)-1], stack[:len(stack)-1]
		if to.seen[pc] == to.now {
			continue
		}
		to.seen[pc] = to.now
		*left--
		switch in := &f.prog.Inst[pc]; in.Op {
		case syntax.InstAlt, syntax.InstAltMatch:
			stack = append(stack, in.Arg, in.Out)
		case syntax.InstCapture, syntax.InstNop:
			stack = append(stack, in.Out)
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(in.Arg)&^here == 0 {
				stack = append(stack, in.Out)
			}
		case syntax.InstMatch:
			end = true
		case syntax.InstFail:
		default:
			to.pcs = append(to.pcs, pc)
		}
	}
	return end
}
