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
	Confirmed bool          // a majority of the voters agrees, or did before it fell silent
	Disputed  bool          // a majority has responded, but none agrees
	Reached   time.Time     // see Clock.Confirmed; zero unless Confirmed
	Estimate  time.Time     // see Clock.Now
	Error     time.Duration // by which the system clock is ahead of Estimate; 0 within Tolerance
	Jump      time.Duration // of the majority's date, until it has lasted for JumpDelay
}

// tracker derives the Status from surveys. It reads no clock itself.
type tracker struct {
	survey Survey
	agreed *Reading // the majority's date when there last was one
	steady *Reading // follows agreed, but its jumps only after JumpDelay
	jumped *Reading // agreed at the start of a jump that steady has yet to follow
	lag    lag
}

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= Tolerance }

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// agreement returns the latest date that quorum clocks have reached and agree on. It sorts clocks.
func agreement(clocks []time.Time, quorum int) (_ time.Time, ok bool) {
	slices.SortFunc(clocks, time.Time.Compare)
	for first := len(clocks) - quorum; first >= 0; first-- {
		if agree(clocks[first], clocks[first+quorum-1]) {
			return clocks[first], true
		}
	}
	return time.Time{}, false
}

// observe returns the Status for a reading of the system clock.
func (t *tracker) observe(system time.Time, boot time.Duration) Status {
	var clocks []time.Time
	for _, r := range t.survey.Others {
		clocks = append(clocks, r.At(boot))
	}
	if t.survey.SelfVotes {
		clocks = append(clocks, system)
	}
	quorum := t.survey.Voters/2 + 1
	agreed, confirmed := agreement(clocks, quorum)
	s := Status{Confirmed: confirmed, Disputed: !confirmed && len(clocks) >= quorum, Estimate: system}
	if confirmed {
		t.agreed = &Reading{agreed, boot}
	}
	if t.agreed == nil {
		return s
	}
	// A past agreement counts only while a voter's clock supports it, or a wrong one would outlive its correction.
	last := t.agreed.At(boot)
	if supported := slices.ContainsFunc(clocks, func(c time.Time) bool { return agree(c, last) }); supported && !agree(system, last) {
		s.Estimate, s.Error = last, system.Sub(last)
		t.lag.observe(system, last)
	}
	if confirmed {
		steady := t.follow(*t.agreed)
		s.Reached, s.Jump = earlier(earlier(steady, agreed), s.Estimate), agreed.Sub(steady)
	} else if !s.Disputed && t.jumped == nil && agree(system, last) { // too few voters respond, and nothing has changed
		s.Confirmed, s.Reached = true, earlier(last, system)
	}
	return s
}

// follow advances the steady date, and returns it.
func (t *tracker) follow(agreed Reading) time.Time {
	continues := func(r *Reading) bool { return r != nil && agree(r.At(agreed.Boot), agreed.Time) }
	switch {
	case t.steady == nil, continues(t.steady), continues(t.jumped) && agreed.Boot-t.jumped.Boot >= JumpDelay:
		t.steady, t.jumped = &agreed, nil
	case !continues(t.jumped):
		t.jumped = &agreed
	}
	return t.steady.At(agreed.Boot)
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

func (l *lag) correct(modified time.Time) time.Time {
	if modified.After(earlier(l.system, l.ended)) {
		return modified
	}
	return earlier(modified.Add(l.most), l.ended)
}
