package main

import "time"

// machine is a simulated host. It runs one process at a time and has its own clock, which advances
// while the process is suspended.
type machine struct {
	w      *world
	name   string
	number int           // network address
	ahead  time.Duration // clock offset
	rate   float64       // clocks may differ by a percent

	up      bool
	stopped bool // SIGSTOP
	process int  // incremented on every start
	missed  []func()
}

// clock is the machine's equivalent of clock.Clock.Boot.
func (m *machine) clock() time.Duration {
	return m.ahead + time.Duration(float64(m.w.now)*m.rate)
}

// run calls do now, or on resume if the process is suspended.
func (m *machine) run(do func()) {
	if m.stopped {
		m.missed = append(m.missed, do)
		return
	}
	do()
}

// after sets a timer that is cancelled if the process dies.
func (m *machine) after(d time.Duration, do func()) {
	process := m.process
	m.w.after(d, func() {
		if m.up && m.process == process {
			m.run(do)
		}
	})
}

// every calls do now and then at intervals of d.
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
	m.w.logf("%s is suspended", m.name)
}

// resume runs the deferred events in random order, to model thread scheduling.
func (m *machine) resume() {
	m.w.logf("%s resumes", m.name)
	missed := m.missed
	m.stopped, m.missed = false, nil
	m.w.random.Shuffle(len(missed), func(i, j int) { missed[i], missed[j] = missed[j], missed[i] })
	for _, do := range missed {
		m.after(m.w.between(0, 2*time.Millisecond), do)
	}
}

// link is one direction of the network path between two machines.
type link struct{ from, to int }

// quality holds the faults that currently affect a link.
type quality struct {
	cuts           int // active faults that drop its traffic
	late           time.Duration
	stragglerDelay time.Duration // extra delay of some messages, as on an abandoned connection
}

// send delivers do to the current process of another machine. It is lost only if that process dies
// or the link is cut.
func (m *machine) send(to *machine, do func()) { m.sendOr(to, do, func() {}) }

// sendOr is like send, but calls lost if the message is dropped.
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
		case m.w.random.IntN(2) == 0: // TCP retransmits
			m.w.after(m.w.between(10*time.Millisecond, 200*time.Millisecond), arrive)
		default:
			lost()
		}
	}
	takes := m.w.between(100*time.Microsecond, 3*time.Millisecond) + way.late
	if way.stragglerDelay > 0 && m.w.random.IntN(4) == 0 {
		takes += way.stragglerDelay
	}
	m.w.after(takes, arrive)
}

// ask models an RPC. question runs on the remote machine, and the function it passes to answer runs
// in the calling process.
func (m *machine) ask(to *machine, question func(answer func(do func()))) {
	m.askOr(to, question, func() {})
}

// askOr is like ask, but calls lost if the request or response is dropped. It serves callers that
// wait as long as their connection is open.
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
