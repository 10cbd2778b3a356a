package main

import "time"

// machine is a computer on the network. It runs one process at a time, by a clock of its own, which goes on while the process is stopped.
type machine struct {
	w      *world
	name   string
	number int           // on the network
	ahead  time.Duration // of its clock
	rate   float64       // clocks may differ by a percent

	up      bool
	stopped bool // SIGSTOP
	process int  // counts them
	missed  []func()
}

// clock is what clock.Clock.Boot would say there.
func (m *machine) clock() time.Duration {
	return m.ahead + time.Duration(float64(m.w.now)*m.rate)
}

// run does something in the process that runs, as soon as it does run.
func (m *machine) run(do func()) {
	if m.stopped {
		m.missed = append(m.missed, do)
		return
	}
	do()
}

// after is a timer of the process, and ends with it.
func (m *machine) after(d time.Duration, do func()) {
	process := m.process
	m.w.after(d, func() {
		if m.up && m.process == process {
			m.run(do)
		}
	})
}

// every does something now and again and again.
func (m *machine) every(d time.Duration, do func()) {
	do()
	m.after(d, func() { m.every(d, do) })
}

func (m *machine) start() {
	m.up, m.stopped, m.missed = true, false, nil
	m.process++
	m.w.logf("%s starts", m.name)
}

func (m *machine) kill() {
	m.up, m.stopped, m.missed = false, false, nil
	m.w.logf("%s loses power", m.name)
}

func (m *machine) stop() {
	m.stopped = true
	m.w.logf("%s stands still", m.name)
}

// resume goes on with what was missed, in any order: threads do as they like.
func (m *machine) resume() {
	m.w.logf("%s goes on", m.name)
	missed := m.missed
	m.stopped, m.missed = false, nil
	m.w.random.Shuffle(len(missed), func(i, j int) { missed[i], missed[j] = missed[j], missed[i] })
	for _, do := range missed {
		m.after(m.w.between(0, 2*time.Millisecond), do)
	}
}

// link is the way from one machine to another.
type link struct{ from, to int }

type quality struct {
	cuts   int // faults that cut it
	late   time.Duration
	strays time.Duration // how much later some messages come, as those of a connection that was given up
}

// send has something done by the process that runs at another machine now. It may be lost, but only with the connection.
func (m *machine) send(to *machine, do func()) { m.sendOr(to, do, func() {}) }

// sendOr is send for those who have to know when it was lost.
func (m *machine) sendOr(to *machine, do, lost func()) {
	if m == to {
		m.after(0, do)
		return
	}
	process, way := to.process, &m.w.links[m.number][to.number]
	var arrive func()
	arrive = func() {
		switch {
		case !to.up || to.process != process:
			lost()
		case way.cuts == 0:
			to.run(do)
		case m.w.random.IntN(2) == 0: // TCP sends it again
			m.w.after(m.w.between(10*time.Millisecond, 200*time.Millisecond), arrive)
		default:
			lost()
		}
	}
	takes := m.w.between(100*time.Microsecond, 3*time.Millisecond) + way.late
	if way.strays > 0 && m.w.random.IntN(4) == 0 {
		takes += way.strays
	}
	m.w.after(takes, arrive)
}

// ask sends a question. Whoever answers it says what the process that asked is to do then.
func (m *machine) ask(to *machine, question func(answer func(do func()))) {
	m.askOr(to, question, func() {})
}

// askOr is ask for those who wait as long as their connection stands. lost is called when the question or its answer was lost with it.
func (m *machine) askOr(to *machine, question func(answer func(do func())), lost func()) {
	process := m.process
	mine := func(do func()) func() {
		return func() {
			if m.process == process {
				do()
			}
		}
	}
	m.sendOr(to, func() {
		question(func(do func()) { to.sendOr(m, mine(do), mine(lost)) })
	}, mine(lost))
}
