package peers

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
)

// This file turns the readings of the ClockPoller into warnings. In a date.Status, Error is how far this node's
// system clock is ahead of the date, Confirmed means that a majority of the voters has responded, and Exact that
// the date is known to within date.Tolerance.

// condition classifies the state of the clocks. Each change is logged.
type condition int

const (
	healthy     condition = iota
	undecided             // the voters differ, and too few respond to show which is right
	wrong                 // the voters contradict this node
	unconfirmed           // too few voters respond
	jumped                // the majority's date has jumped
)

// silenceLimit is how long too few voters may respond before that is reported.
const silenceLimit = time.Minute

// Warnings describes a clock that differs, or another reason why deletions are delayed.
func (p *ClockPoller) Warnings() []string {
	if c, text := p.diagnose(); c != healthy {
		return []string{text}
	}
	return nil
}

// changeLog holds the condition of the previous round, and the last that was logged.
type changeLog struct{ previous, logged condition }

// logChange logs a condition in its second round, because the first may rest on outdated readings.
func (p *ClockPoller) logChange(l *changeLog) {
	c, text := p.diagnose()
	isNews := c == l.previous && c != l.logged
	l.previous = c
	if !isNews {
		return
	}
	l.logged = c
	if c == healthy {
		p.Log.Info("a majority of the voters confirms this node's clock again")
	} else {
		p.Log.Warn(text)
	}
}

func (p *ClockPoller) diagnose() (condition, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch s := p.Date.Status(); {
	case s.Error != 0:
		return wrong, fmt.Sprintf("this node's clock is %s the date that the voters confirm, which it uses instead: "+
			"synchronize it with NTP",
			describe(s.Error, "ahead of", "behind"))
	case !s.Confirmed && len(p.voters) > 0 && p.System.Boot()-p.started > silenceLimit:
		return unconfirmed, fmt.Sprintf("this node cannot read the clocks of a majority of the voters, so nothing is deleted by age (%s): "+
			"start them, or check the network",
			p.describeVotersLocked())
	case s.Jump != 0:
		return jumped, fmt.Sprintf("the system clock jumped %s on a majority of the voters: correct it if it is wrong. "+
			"For %v, deletions use the earlier of the two dates",
			describe(s.Jump, "ahead", "back"), date.JumpDelay)
	case s.Confirmed && !s.Exact:
		return undecided, fmt.Sprintf("the clocks differ by more than %v, so deletions follow the earlier date (%s): "+
			"synchronize them with NTP",
			date.Tolerance, p.describeVotersLocked())
	}
	return healthy, ""
}

func (p *ClockPoller) describeVotersLocked() string {
	var all []string
	for _, voter := range p.voters {
		name, shows := string(voter), "does not respond"
		if b, ok := p.Raft.View().BrokerByDirectory(voter); ok {
			name = fmt.Sprint("broker ", b.ID)
		}
		if r, ok := p.readings[voter]; ok {
			shows = "shows " + r.At(p.System.Boot()).UTC().Format(time.RFC3339)
		} else if voter == p.self {
			shows = "shows " + p.System.Now().UTC().Format(time.RFC3339)
		}
		all = append(all, name+" "+shows)
	}
	return strings.Join(all, ", ")
}

// describe returns the size of a difference, followed by the word for its sign.
func describe(d time.Duration, positive, negative string) string {
	const day = 24 * time.Hour
	direction := positive
	if d < 0 {
		direction = negative
	}
	if d = d.Abs(); d >= 2*day {
		return fmt.Sprintf("%d days %s", d.Round(day)/day, direction)
	}
	return fmt.Sprintf("%v %s", d.Round(time.Second), direction)
}
