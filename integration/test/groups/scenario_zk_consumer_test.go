package groups

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// oldConsumer simulates the JVM's ZooKeeper-based consumer (docs/dev/design/old-consumers.md). Its
// breakpoints are "release", "read" (of offsets) and "claim".
type oldConsumer struct {
	breakpoints
	s         *scenario
	name, id  string
	conn      *rawzk.Session
	nullFirst bool // it registers as kafka-node: without data first

	state   sync.Mutex
	session int64
	listed  []string // member IDs used in its last successful rebalance
	have    map[int32]bool
	offsets map[int32]int64 // as it read them before it claimed
	late    bool            // it read them past the hold limit
	refused []string        // claims and reads that failed
	writes  int64           // offset that it commits when it releases; 0: none
	blocked time.Time       // when the scenario began to block a member that this one waits for
}

// block notes that the member's requests will be held from now on.
func (m *oldConsumer) block() {
	m.state.Lock()
	defer m.state.Unlock()
	m.blocked = time.Now()
}

// pastHoldLimit reports whether the member has been blocked for so long that it gets ZooKeeper's
// responses.
func (m *oldConsumer) pastHoldLimit() bool {
	m.state.Lock()
	defer m.state.Unlock()
	return !m.s.holdsLast && !m.blocked.IsZero() && time.Since(m.blocked) >= holdLimit
}

func (s *scenario) oldConsumer(name string, atCoordinator bool) *oldConsumer {
	return s.oldConsumerWith(name, s.session(atCoordinator, fixture.ZKSessionTimeout))
}

// expiringConsumer is an old consumer whose session is to expire.
func (s *scenario) expiringConsumer(name string, timeout time.Duration) *oldConsumer {
	return s.oldConsumerWith(name, s.session(true, timeout))
}

func (s *scenario) oldConsumerWith(name string, conn *rawzk.Session) *oldConsumer {
	return &oldConsumer{s: s, name: name, id: s.group + "_" + name, conn: conn, have: map[int32]bool{}, offsets: map[int32]int64{}}
}

// retry repeats an operation after connection loss. Session expiry fails the scenario.
func (m *oldConsumer) retry(what string, do func() error) error {
	m.does(what)
	for {
		err := do()
		switch {
		case errors.Is(err, rawzk.ErrConnectionLost):
			select {
			case <-m.s.quit:
				return err
			case <-time.After(5 * time.Millisecond):
			}
		case errors.Is(err, rawzk.ErrExpired):
			select {
			case <-m.s.quit:
				return err
			default:
				m.s.fatal("%s: %s: %v", m.name, what, err)
			}
		default:
			return err
		}
	}
}

// create creates an ephemeral znode. It also succeeds if this session already owns it.
func (m *oldConsumer) create(what, node string, data []byte) error {
	return m.retry(what, func() error {
		err := m.conn.Create(node, data, jute.FlagEphemeral)
		if !errors.Is(err, rawzk.ErrNodeExists) {
			return err
		}
		_, stat, found := m.conn.Get(node)
		switch {
		case found == nil && stat.EphemeralOwner == m.conn.ID():
			return nil
		case errors.Is(found, rawzk.ErrNoNode):
			return err
		case found != nil:
			return found
		}
		return err
	})
}

func (m *oldConsumer) register() {
	data := `{"version":1,"subscription":{"` + scenarioTopic + `":1},"pattern":"static","timestamp":"1400000000000"}`
	node := m.s.ids() + "/" + m.id
	var err error
	if m.nullFirst {
		if err = m.create("register", node, nil); err == nil {
			err = m.retry("set", func() error { return m.conn.Set(node, []byte(data)) })
		}
	} else {
		err = m.create("register", node, []byte(data))
	}
	if err != nil {
		m.s.fatal("%s: registration: %v", m.name, err)
	}
	m.state.Lock()
	m.session = m.conn.ID()
	m.state.Unlock()
}

func (s *scenario) ids() string    { return "/consumers/" + s.group + "/ids" }
func (s *scenario) owners() string { return "/consumers/" + s.group + "/owners/" + scenarioTopic }
func (s *scenario) offsetNode(p int32) string {
	return fmt.Sprintf("/consumers/%s/offsets/%s/%d", s.group, scenarioTopic, p)
}

// mkdirs makes the group's directories, and the offsets' nodes.
func (s *scenario) mkdirs() {
	if s.zk != nil {
		return
	}
	s.zk = s.session(false, fixture.ZKSessionTimeout)
	m := oldConsumer{s: s, name: "onlooker", conn: s.zk}
	var mkdir func(node string)
	mkdir = func(node string) {
		if node != "/" {
			mkdir(path.Dir(node))
			err := m.retry("mkdir", func() error { return s.zk.Create(node, []byte("0"), 0) })
			if err != nil && !errors.Is(err, rawzk.ErrNodeExists) {
				s.fatal("%s: %v", node, err)
			}
		}
	}
	mkdir(s.ids())
	mkdir(s.owners())
	for p := range int32(scenarioPartitions) {
		mkdir(s.offsetNode(p))
	}
}

// start registers the member and rebalances on each membership change until the scenario ends.
func (m *oldConsumer) start() *oldConsumer {
	m.s.mkdirs()
	m.s.members.Go(func() {
		m.register()
		for {
			var names []string
			var changed <-chan struct{}
			err := m.retry("list", func() (err error) { names, changed, err = m.conn.Children(m.s.ids(), true); return err })
			if err != nil {
				return
			}
			if !m.rebalance(names) { // as after the back-off of a JVM consumer
				select {
				case <-m.s.quit:
					return
				case <-time.After(100 * time.Millisecond):
				}
				continue
			}
			m.does("follow")
			select {
			case <-changed:
			case <-m.s.quit:
				return
			}
		}
	})
	return m
}

// rebalance releases all partitions, then reads offsets for and claims its range assignment. It
// returns false if it must be retried.
func (m *oldConsumer) rebalance(names []string) bool {
	slices.Sort(names)
	for _, name := range names {
		err := m.retry("registration", func() error { _, _, err := m.conn.Get(m.s.ids() + "/" + name); return err })
		if err != nil {
			return m.fails("registration of %s: %v", name, err)
		}
	}
	if !slices.Contains(names, m.id) {
		return m.fails("it is not among %v", names)
	}
	if !m.release() {
		return true
	}
	mine := assignRange(names, m.id)
	for _, p := range mine {
		if !m.pass(m.s, "read") {
			return true
		}
		var data []byte
		if err := m.retry("read", func() (err error) { data, _, err = m.conn.Get(m.s.offsetNode(p)); return err }); err != nil {
			return m.fails("offset of %d: %v", p, err)
		}
		at, err := strconv.ParseInt(string(data), 10, 64)
		if err != nil {
			return m.fails("offset of %d: %v", p, err)
		}
		late := m.pastHoldLimit()
		m.state.Lock()
		m.offsets[p], m.late = at, late
		m.state.Unlock()
	}
	for _, p := range mine {
		if !m.pass(m.s, "claim") {
			return true
		}
		if err := m.create("claim", m.owner(p), []byte(m.id+"-0")); err != nil {
			return m.fails("claim of %d: %v", p, err)
		}
		m.s.take(m.name, p)
		m.state.Lock()
		m.have[p] = true
		m.state.Unlock()
	}
	m.state.Lock()
	m.listed = names
	m.state.Unlock()
	return true
}

func (m *oldConsumer) owner(p int32) string { return fmt.Sprintf("%s/%d", m.s.owners(), p) }

// release commits and releases all partitions. It returns false if the scenario has ended.
func (m *oldConsumer) release() bool {
	m.state.Lock()
	have, writes := []int32{}, m.writes
	for p := range m.have {
		have = append(have, p)
	}
	m.state.Unlock()
	if len(have) > 0 && !m.pass(m.s, "release") {
		return false
	}
	slices.Sort(have)
	for _, p := range have {
		if writes > 0 {
			m.writeOffset(p, writes)
		}
		m.s.release(m.name, p)
		err := m.retry("delete", func() error { return m.conn.Delete(m.owner(p)) })
		select {
		case <-m.s.quit:
			return false
		default:
		}
		if err != nil && !errors.Is(err, rawzk.ErrNoNode) {
			m.s.fatal("%s: release of %d: %v", m.name, p, err)
		}
		m.state.Lock()
		delete(m.have, p)
		m.state.Unlock()
	}
	return true
}

func (m *oldConsumer) writeOffset(p int32, offset int64) {
	err := m.retry("commit", func() error { return m.conn.Set(m.s.offsetNode(p), strconv.AppendInt(nil, offset, 10)) })
	if err != nil {
		m.s.fatal("%s: commit of %d: %v", m.name, p, err)
	}
}

func (m *oldConsumer) fails(format string, args ...any) bool {
	select {
	case <-m.s.quit:
		return true
	default:
	}
	expected := m.pastHoldLimit()
	m.state.Lock()
	defer m.state.Unlock()
	if !expected {
		m.refused = append(m.refused, m.name+": "+fmt.Sprintf(format, args...))
	}
	for p := range m.have {
		m.s.release(m.name, p)
		_ = m.conn.Delete(m.owner(p))
	}
	clear(m.have)
	return false
}

// assignRange is kafka.consumer.RangeAssignor for members of one thread each.
func assignRange(names []string, id string) (mine []int32) {
	at, n := int32(slices.Index(names, id)), int32(len(names))
	q, r := scenarioPartitions/n, scenarioPartitions%n
	from := q*at + min(at, r)
	for p := range q + max(0, min(1, r-at)) {
		mine = append(mine, from+p)
	}
	return mine
}

// settled returns a check that each member has claimed its assignment. placeholders is the expected
// number of additional IDs, which represent Kafka-protocol members; -1 accepts any.
func settled(placeholders int, members ...*oldConsumer) func() error {
	return func() error {
		for _, m := range members {
			m.state.Lock()
			listed, have := slices.Clone(m.listed), len(m.have)
			m.state.Unlock()
			if got := len(listed); placeholders >= 0 && got != len(members)+placeholders {
				return fmt.Errorf("%s rebalanced with %v, want %d members and %d placeholders", m.name, listed, len(members), placeholders)
			}
			if want := len(assignRange(listed, m.id)); len(listed) == 0 || have != want {
				return fmt.Errorf("%s has %d partitions, want %d of %v", m.name, have, want, listed)
			}
			if err := m.is("follow"); err != nil {
				return err
			}
		}
		return nil
	}
}

// verifySessions checks that no rebalance attempt failed and that each member kept its session.
func (s *scenario) verifySessions(members ...*oldConsumer) {
	for _, m := range members {
		m.state.Lock()
		refused, session := m.refused, m.session
		m.state.Unlock()
		if len(refused) > 0 {
			s.fatal("attempts that failed: %s", strings.Join(refused, "; "))
		}
		if now := m.conn.ID(); now != session {
			s.fatal("session %x of %s became %x", session, m.name, now)
		}
		var stat jute.Stat
		err := m.retry("registration", func() (err error) { _, stat, err = m.conn.Get(s.ids() + "/" + m.id); return err })
		if err != nil || stat.EphemeralOwner != session {
			s.fatal("the registration of %s: %v, of session %x", m.name, err, session)
		}
	}
}
