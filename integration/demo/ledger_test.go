package main

import (
	"hash/crc32"
	"reflect"
	"strings"
	"testing"
)

func digestOf(s string) digest { return digest{int32(len(s)), crc32.ChecksumIEEE([]byte(s))} }

// cleanLedger returns a ledger in which three lines were sent, acked and received.
func cleanLedger() *ledger {
	l := newLedger(2, 2, 3)
	for _, s := range []string{"a", "", "c"} {
		l.send([]byte(s))
	}
	l.ack(0, 0, 1)
	l.ack(1, 0, 2)
	l.ack(1, 1, 3)
	l.receive(0, 0, 0, 1, digestOf("a"))
	l.receive(1, 1, 0, 2, digestOf(""))
	l.receive(1, 1, 1, 3, digestOf("c"))
	return l
}

func TestCleanLedger(t *testing.T) {
	a := cleanLedger().total()
	want := totals{sent: 3, acked: 3, received: 3, members: []int64{1, 2}}
	if !reflect.DeepEqual(a, want) || a.bad() {
		t.Errorf("%+v", a)
	}
}

// Each injected violation increments the matching counter.
func TestFaults(t *testing.T) {
	for name, c := range map[string]struct {
		plant func(*ledger)
		check func(totals) bool
	}{
		"lost":            {func(l *ledger) { l.send([]byte("d")); l.ack(0, 1, 4) }, func(a totals) bool { return a.lost == 1 && strings.Contains(a.firstFault, "never received") }},
		"not acked":       {func(l *ledger) { l.send([]byte("d")) }, func(a totals) bool { return a.acked != a.sent && a.lost == 0 }},
		"written twice":   {func(l *ledger) { l.receive(0, 0, 1, 1, digestOf("a")) }, func(a totals) bool { return a.keysTwice == 1 && a.unacked == 1 }},
		"corrupt":         {func(l *ledger) { l.receive(0, 0, 0, 1, digestOf("b")) }, func(a totals) bool { return a.corrupt == 1 }},
		"null, not empty": {func(l *ledger) { l.receive(0, 1, 0, 2, digest{-1, 0}) }, func(a totals) bool { return a.corrupt == 1 }},
		"never sent":      {func(l *ledger) { l.receive(0, 0, 5, 99, digestOf("")) }, func(a totals) bool { return a.unknownRecords == 1 }},
		"two keys":        {func(l *ledger) { l.receive(0, 0, 0, 3, digestOf("c")) }, func(a totals) bool { return a.contradictory >= 1 }},
		"wrong offset":    {func(l *ledger) { l.send([]byte("d")); l.ack(0, 1, 4); l.receive(0, 0, 1, 3, digestOf("c")) }, func(a totals) bool { return a.contradictory >= 1 }},
	} {
		l := cleanLedger()
		c.plant(l)
		if a := l.total(); !c.check(a) || !a.bad() || name != "not acked" && a.firstFault == "" {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func TestRedeliveryIsNoFault(t *testing.T) {
	l := cleanLedger()
	l.receive(1, 0, 0, 1, digestOf("a"))
	if a := l.total(); a.redelivered != 1 || a.bad() {
		t.Errorf("%+v", a)
	}
}

// Offsets that nobody has seen hold no key, and a key counts once however often it is repeated.
func TestRepeatedKeyCountsOnce(t *testing.T) {
	l := cleanLedger()
	l.receive(0, 0, 5, 1, digestOf("a"))
	l.receive(0, 0, 9, 1, digestOf("a"))
	if a := l.total(); a.keysTwice != 1 || a.firstFault != "key 1 is at two offsets, one of them 0/5" {
		t.Errorf("%+v", a)
	}
}

func TestParseRecord(t *testing.T) {
	r, ok := parseRecord([]byte(`{"partition":3,"offset":123456,"key":"42","len":7,"crc":4294967295}`))
	if !ok || r != (record{3, 123456, 42, digest{7, 4294967295}}) {
		t.Errorf("%+v %v", r, ok)
	}
	if r, ok := parseRecord([]byte(`{"partition":0,"offset":0,"key":null,"len":-1,"crc":0}`)); !ok || r.key != 0 || r.digest.length != -1 {
		t.Errorf("%+v %v", r, ok)
	}
	for _, s := range []string{"", "{", `{"event":"start","topic":"t"}`, `{"partition":x}`, `{"partition":1,"offset":2,"key":"a","len":1,"crc":1}`,
		`{"partition":1,"offset":2,"key":"1","len":1,"crc":99999999999}`} {
		if r, ok := parseRecord([]byte(s)); ok {
			t.Errorf("%s: %+v", s, r)
		}
	}
}
