package date

import (
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

// machine is a clock that a test advances and sets.
type machine struct{ boot, offset time.Duration }

func (m *machine) actual() time.Time   { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(m.boot) }
func (m *machine) Now() time.Time      { return m.actual().Add(m.offset) }
func (m *machine) Boot() time.Duration { return m.boot }

// survey describes a cluster in which the machine votes, and others respond with the given errors.
func (m *machine) survey(voters int, others ...time.Duration) Survey {
	s := Survey{Voters: voters, SelfVotes: true}
	for _, offset := range others {
		s.Others = append(s.Others, Reading{m.actual().Add(offset), m.boot})
	}
	return s
}

func TestMajorityDecidesTheDate(t *testing.T) {
	type offsets = []time.Duration
	for name, c := range map[string]struct {
		voters            int
		nonVoter          bool
		own               time.Duration
		others            offsets
		waits, inexact    bool
		reached, estimate time.Duration
	}{
		"sole voter":              {voters: 1, own: year, reached: year, estimate: year},
		"this node is ahead":      {voters: 3, own: year, others: offsets{0, 0}},
		"this node is behind":     {voters: 3, own: -year, others: offsets{0, 0}},
		"slightly ahead":          {voters: 3, own: Tolerance, others: offsets{0, 0}, estimate: Tolerance},
		"another is ahead":        {voters: 3, others: offsets{year, 0}},
		"one is down":             {voters: 3, others: offsets{0}},
		"two of five are wrong":   {voters: 5, own: year, others: offsets{year, 0, 0, 0}},
		"one down and one ahead":  {voters: 3, others: offsets{year}, inexact: true},
		"one down and one behind": {voters: 3, others: offsets{-year}, reached: -year, inexact: true},
		"one down and this ahead": {voters: 3, own: year, others: offsets{0}, estimate: year, inexact: true},
		"all differ":              {voters: 3, others: offsets{year, -year}},
		"all drift":               {voters: 3, own: 70 * time.Second, others: offsets{0, -70 * time.Second}},
		"isolated":                {voters: 3, waits: true},
		"no cluster":              {nonVoter: true, waits: true},
		"a non-voter has no say":  {voters: 3, nonVoter: true, own: year, others: offsets{year, 0, 0}},
	} {
		m := &machine{offset: c.own}
		clock, survey := New(m), m.survey(c.voters, c.others...)
		survey.SelfVotes = !c.nonVoter
		clock.Update(survey)
		reached, ok := clock.Confirmed()
		if ok == c.waits || ok && reached.Sub(m.actual()) != c.reached || clock.Now().Sub(m.actual()) != c.estimate || ok && clock.Status().Exact == c.inexact {
			t.Errorf("%s: %+v", name, clock.Status())
		}
	}
}

// A jump of the majority, here a sole voter, applies to timestamps at once and to deletions once it has lasted.
func TestJumpsOfTheClock(t *testing.T) {
	m := new(machine)
	clock := Alone(m)
	for i, step := range []struct{ after, offset, reached time.Duration }{
		{time.Second, year, 0}, {JumpDelay - 1, year, 0}, {0, 0, 0}, // corrected in time
		{time.Second, -year, -year}, {time.Minute, 0, 0},
		{time.Second, year, 0}, {JumpDelay - 1, 2 * year, 0}, {JumpDelay - 1, 2 * year, 0}, {1, 2 * year, 2 * year},
	} {
		m.boot, m.offset = m.boot+step.after, step.offset
		now := clock.Now()
		if reached, ok := clock.Confirmed(); !ok || reached.Sub(m.actual()) != step.reached || !now.Equal(m.Now()) {
			t.Errorf("step %d: now %v, %+v", i, now, clock.Status())
		}
	}
}

func TestPastAgreementNeedsSupport(t *testing.T) {
	m := new(machine)
	clock := New(m)
	clock.Update(m.survey(3, 0))
	m.offset = year
	if !clock.Now().Equal(m.actual()) || !clock.Status().Reached.Equal(m.actual()) {
		t.Errorf("a jump while a voter is down: %+v", clock.Status())
	}
	clock.Update(m.survey(3, year, year))
	m.offset = 0
	if clock.Update(m.survey(3)); !clock.Now().Equal(m.actual()) {
		t.Errorf("a wrong agreement outlives its correction: %+v", clock.Status())
	}
}

func TestFilesDoNotAgeByAClockThatWasBehind(t *testing.T) {
	m := &machine{offset: -year}
	clock := New(m)
	clock.Update(m.survey(3, 0, 0))
	modified, written := m.Now(), m.actual()
	m.boot, m.offset = time.Hour, 0
	clock.Update(m.survey(3, 0, 0))
	if got := clock.FileTime(modified); !got.Equal(written) {
		t.Errorf("a file written at %v counts from %v", written, got)
	}
	if got := clock.FileTime(m.Now()); !got.Equal(m.Now()) {
		t.Errorf("a file written after the correction counts from %v", got)
	}
}

// Leaders keep taking writes without a quorum, so their retention must continue.
func TestDateOutlastsTheMajority(t *testing.T) {
	for name, c := range map[string]struct {
		before, after time.Duration // the errors of all clocks, and later of this node's
		others        []time.Duration
	}{
		"steady clock":           {},
		"clock is set ahead":     {after: year},
		"another voter is ahead": {others: []time.Duration{year}},
		"majority had jumped":    {before: year, after: year},
	} {
		m := new(machine)
		clock := New(m)
		clock.Update(m.survey(3, 0, 0))
		m.offset = c.before
		clock.Update(m.survey(3, c.before, c.before))
		m.boot, m.offset = 24*time.Hour, c.after
		clock.Update(m.survey(3, c.others...))
		if reached, ok := clock.Confirmed(); !ok || !reached.Equal(m.actual()) {
			t.Errorf("%s: %+v", name, clock.Status())
		}
	}
}

func TestReturningVoterIsNoJump(t *testing.T) {
	m := new(machine)
	clock := New(m)
	clock.Update(m.survey(3, -year))
	clock.Update(m.survey(3, -year, 0))
	if s := clock.Status(); !s.Reached.Equal(m.actual()) || s.Jump != 0 {
		t.Errorf("%+v", s)
	}
}

func TestSettingTheClockAsksForASurvey(t *testing.T) {
	m := new(machine)
	clock := Alone(m)
	m.offset = 8 * time.Hour
	clock.Now()
	if len(clock.WasSet()) == 0 {
		t.Error("there is no signal")
	}
}
