// Package topicfilter tells which topics an expression means: KIP-848 subscriptions, and the lists of old consumers. What an expression may
// cost is bounded, and each topic is matched once: a coordinator asks again and again, and all groups wait for it. Who brings an
// expression has it matched before the coordinator is asked (Learn).
//
// The syntax is that of Go's regexp, which is RE2's. regexp itself has no bound: it takes time in proportion to the expression's size for each
// character of each name.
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
	// maxSteps is what the match of one name may cost, about 0.2 ms. An ordinary expression takes a few for each character, and a list of
	// names some for each name.
	maxSteps = 50_000
	// maxKnown bounds what is remembered of all filters, in names, which take about unit bytes each; maxProgram bounds one filter's own size:
	// a class such as \pL is a table of hundreds.
	maxKnown        = 1 << 20
	unit            = 64
	maxProgram      = 2 << 20
	instructionSize = 56
	// maxWide bounds the classes that reach far into Unicode. The parser goes through them, letter by letter if case is ignored: 10 ms for each.
	maxWide = 8
)

// Filter is an expression that topics match as a whole. All may call it.
type Filter struct {
	mu     sync.Mutex
	prog   *syntax.Prog
	known  map[string]bool
	costly map[string]bool // those of known that took too much
	at     threads
	next   threads
}

// filters are all that are in use, by their expression: what is known of one is known to all who have it.
var filters struct {
	sync.Mutex
	all   map[string]compiled
	known int
}

// compiled is what an expression came to: its filter, or what is wrong with it.
type compiled struct {
	filter *Filter
	err    error
}

// Compile reads an expression.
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
	c.filter, c.err = compile(text) // which may take a while, and others do not wait for it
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

// wide finds a table of Unicode, or a range that ends beyond ASCII.
var wide = regexp.MustCompile(`\\[pP]|-\\x\{|-[^\x00-\x7f]`)

func compile(text string) (*Filter, error) {
	if len(wide.FindAllStringIndex(text, maxWide+1)) > maxWide {
		return nil, fmt.Errorf("it is too complex: it has more than %d Unicode classes or ranges", maxWide)
	}
	if _, err := syntax.Parse(text, syntax.Perl); err != nil { // by itself: "a)(b" is none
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

// places is about how many the program of an expression will have.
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

// size is about how much memory the program takes, and the places in it.
func (f *Filter) size() (n int) {
	if f == nil {
		return 0
	}
	for i := range f.prog.Inst {
		n += instructionSize + 4*len(f.prog.Inst[i].Rune)
	}
	return n
}

// Old is the expression that a list of an old consumer stands for, as kafka.consumer.TopicFilter reads it: quotes and blanks are dropped, and a
// comma is an alternative.
func Old(list string) string {
	s := strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(list), ",", "|"), " ", "")
	return strings.TrimRight(strings.TrimLeft(s, `"'`), `"'`)
}

// All is for a client who sees every topic.
func All(string) bool { return true }

// Check tells a client what is wrong with an expression, as far as it is known: it cannot be read, or it has an Err.
func Check(text string, sees func(topic string) bool) error {
	f, err := Compile(text)
	if err != nil {
		return err
	}
	return f.Err(sees)
}

// Match reports whether the expression means a topic. One that takes too much to tell is not meant; see GaveUp.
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

// GaveUp reports whether a topic that was asked for took too much.
func (f *Filter) GaveUp(topic string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.costly[topic]
}

// Err tells a client that a topic which he sees took too much. Others do not count: an expression can be made to be costly just for names that begin
// with certain letters.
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

// Learn matches topics ahead, until one takes too much.
func (f *Filter) Learn(topics func(yield func(name string) bool)) {
	topics(func(name string) bool {
		f.Match(name)
		return !f.GaveUp(name)
	})
}

// threads are the places in the program that a name may have led to, each once.
type threads struct {
	pcs  []uint32
	seen []uint32 // by place: the round in which it was added
	now  uint32
}

func (t *threads) clear(n int) {
	if t.seen == nil {
		t.seen = make([]uint32, n)
	}
	t.pcs = t.pcs[:0]
	t.now++
}

// run follows all ways through the program at once, as Thompson has it. It gives up when it has no steps left: left is below 0 then.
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

// follow adds the places that are reached from one without reading; true: the end is one of them.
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
