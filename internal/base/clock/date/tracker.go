package date

import (
	"slices"
	"time"
)

const (
	// Tolerance is the largest difference between two clocks that agree.
	Tolerance = time.Minute
	// JumpDelay is how long a jump of the majority's date must last before anything is deleted by it.
	// It protects a sole voter, and voters that share a faulty time server.
	JumpDelay = time.Hour
)

// Reading is the value of a wall clock at a boot time of this node.
type Reading struct {
	Time time.Time
	Boot time.Duration
}

// At returns what the clock shows at another boot time, unless it is set in between.
func (r Reading) At(boot time.Duration) time.Time { return r.Time.Add(boot - r.Boot) }

// Survey holds the system clocks of the voters.
type Survey struct {
	Voters    int       // including those that did not respond
	SelfVotes bool      // this node is one of them
	Others    []Reading // of the other voters that responded
}

// Status is the date at one moment.
type Status struct {
	Confirmed bool          // a majority of the voters has responded since the node started
	Exact     bool          // Reached is the present to within Tolerance, so an age may count from it
	Reached   time.Time     // see Clock.Confirmed; zero unless Confirmed
	Estimate  time.Time     // see Clock.Now
	Error     time.Duration // by which the system clock is ahead of Estimate; 0 within Tolerance
	Jump      time.Duration // of the majority's date, until it has lasted for JumpDelay
}

// tracker derives the Status from surveys. It reads no clock itself.
//
// Each stage is more cautious than the one before: a survey with a majority sets bounds, bounds that agree
// set known, and steady follows known. Status.Reached, by which data is deleted, never passes the lower bound
// or steady. known and steady are either both nil or both set. Clock.mu guards all fields.
type tracker struct {
	survey Survey
	bounds *bounds  // from when a majority last responded
	known  *Reading // the date when its bounds last agreed
	steady *Reading // follows known, but its jumps only after JumpDelay
	jumped *Reading // known at the start of a jump that steady has yet to follow
	lag    lag
}

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= Tolerance }

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// bounds enclose the true date if the clocks of a majority are right. They are equal, and the median,
// if an odd number of voters all respond.
type bounds struct {
	lower Reading // the latest time that a majority has reached
	upper Reading // the earliest time that a majority has not passed
}

// observe returns the Status for a reading of the system clock.
// It also updates the bounds, the known date and the lag.
func (t *tracker) observe(system time.Time, boot time.Duration) Status {
	var clocks []time.Time
	for _, r := range t.survey.Others {
		clocks = append(clocks, r.At(boot))
	}
	if t.survey.SelfVotes {
		clocks = append(clocks, system)
	}
	if quorum := t.survey.Voters/2 + 1; len(clocks) >= quorum {
		slices.SortFunc(clocks, time.Time.Compare)
		t.bounds = &bounds{Reading{clocks[len(clocks)-quorum], boot}, Reading{clocks[quorum-1], boot}}
		if agree(t.bounds.lower.Time, t.bounds.upper.Time) {
			t.follow(t.bounds.lower)
		}
	}
	if t.bounds == nil {
		return Status{Estimate: system}
	}
	s := Status{Confirmed: true, Reached: t.bounds.lower.At(boot), Estimate: system}
	if t.known != nil {
		known, steady := t.known.At(boot), t.steady.At(boot)
		// A known date needs the support of a voter's clock, or a wrong one would outlive its correction.
		supported := slices.ContainsFunc(clocks, func(c time.Time) bool { return agree(c, known) })
		if supported && !agree(system, known) {
			s.Estimate, s.Error = known, system.Sub(known)
			t.lag.observe(system, known)
		}
		s.Reached = earlier(s.Reached, steady)
		s.Jump = known.Sub(steady)
	}
	s.Reached = earlier(s.Reached, s.Estimate)
	s.Exact = agree(s.Reached, t.bounds.upper.At(boot))
	return s
}

// follow records the known date, and advances the steady one.
func (t *tracker) follow(known Reading) {
	t.known = &known
	continues := func(r *Reading) bool { return r != nil && agree(r.At(known.Boot), known.Time) }
	switch {
	case t.steady == nil, continues(t.steady), continues(t.jumped) && known.Boot-t.jumped.Boot >= JumpDelay:
		// This is the first date, or the date has not jumped, or its jump has lasted long enough.
		t.steady, t.jumped = &known, nil
	case !continues(t.jumped):
		// A new jump begins, and JumpDelay counts from here.
		t.jumped = &known
	}
}

// lag summarizes the periods in which the system clock was behind, and so made files look older.
type lag struct {
	most   time.Duration
	system time.Time // no such period showed a later time
	ended  time.Time // the true date by which the last one had ended
}

// observe allows for the clock to stay wrong until the next observation, which is due within Tolerance.
func (l *lag) observe(system, actual time.Time) {
	if !system.Before(actual) {
		return
	}
	l.most, l.ended = max(l.most, actual.Sub(system)), actual.Add(Tolerance)
	if until := system.Add(Tolerance); until.After(l.system) {
		l.system = until
	}
}

// correct implements Clock.FileTime. A modification time that no such period can have shown is accurate.
func (l *lag) correct(modified time.Time) time.Time {
	if modified.After(earlier(l.system, l.ended)) {
		return modified
	}
	return earlier(modified.Add(l.most), l.ended)
}
