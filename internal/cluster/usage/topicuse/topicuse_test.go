package topicuse

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

const (
	start  = int64(30_000_000 * minuteMs)
	hourMs = 60 * minuteMs
)

func seen(k Key, first, last int64) Use { return Use{k, Activity{First: first, Last: last}} }

func heapBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// 10,000 short-lived clients each write to several of 1,000 topics.
func TestChurn(t *testing.T) {
	for name, padding := range map[string]string{"short IDs": "", "long IDs": strings.Repeat("x", 32_000)} {
		t.Run(name, func(t *testing.T) {
			before := heapBytes()
			var table Table
			nightly := Key{Topic: "t0", Role: Producer, Client: "nightly", Acks: AcksAll, Format: CurrentFormat}
			table.Add(seen(nightly, start-72*hourMs, start-20*hourMs), start)
			table.Add(seen(Key{Topic: "once", Role: Consumer, Client: "once", Format: CurrentFormat}, start-hourMs, start-hourMs), start)
			table.Add(seen(Key{Topic: "weak", Role: Producer, Client: "weak", Acks: 1}, start-hourMs, start-hourMs), start)
			table.Add(seen(Key{Topic: "tool", Role: Consumer, Client: "barnabas-mirror-a", Format: CurrentFormat}, start, start), start)
			now, peak := start, 0
			for client := range 10_000 {
				now += 100
				k := Key{Role: Producer, Client: ClientName(fmt.Sprint(client, padding)), Library: Name(padding), Host: "10.0.0.1", Acks: 1}
				for n := range 6 {
					k.Topic = fmt.Sprint("t", (client+n*167)%1000)
					table.Add(seen(k, now, now), now)
				}
				if client%2000 == 1999 {
					peak = max(peak, heapBytes()-before)
				}
			}
			if peak > MaxBytes+1<<20 {
				t.Errorf("the table took %d bytes", peak)
			}
			got, topics := map[string]bool{}, map[string]bool{}
			for _, r := range Rows(table.Uses(nil), now) {
				got[fmt.Sprint(r.Topic, " ", r.Name(), " acks=", r.Acks, " tool=", r.Tool)], topics[r.Topic] = true, true
			}
			for _, want := range []string{"t0 nightly acks=all tool=false", "once (evicted clients) acks= tool=false",
				"weak (evicted clients) acks=1 tool=false", "tool barnabas-mirror acks= tool=true"} {
				if !got[want] {
					t.Errorf("no row %q", want)
				}
			}
			if len(topics) != 1003 {
				t.Errorf("%d topics have rows", len(topics))
			}
			table.Prune(func(id.TopicID) bool { return false })
			if table.bytes != 0 || len(table.entries) != 0 {
				t.Errorf("%d bytes in %d entries remain of deleted topics", table.bytes, len(table.entries))
			}
		})
	}
}

func TestModernChurnIsEvictedBeforeClientsThatNeedAttention(t *testing.T) {
	var table Table
	wanted := []Key{
		{Topic: "a", Role: Producer, Acks: 0, Format: CurrentFormat},
		{Topic: "a", Role: Consumer, Format: 1},
		{Topic: "a", Role: Member, Format: UnknownFormat, ZooKeeper: true},
	}
	for _, k := range wanted {
		table.Add(seen(k, start-hourMs, start-hourMs), start)
	}
	for n := range MaxBytes / entryBytes {
		table.Add(seen(Key{Topic: "b", Role: Producer, Client: fmt.Sprint(n), Acks: AcksAll, Format: CurrentFormat}, start, start), start)
	}
	for _, k := range wanted {
		if table.entries[k] == nil {
			t.Errorf("%+v was evicted", k)
		}
	}
}

func TestRate(t *testing.T) {
	var a, other Activity
	for second := range int64(150) {
		a.Add(At(start+second*1000, 600))
		other.Add(At(start+second*1000, 400))
	}
	a.Add(other)
	fresh := At(start+20_000, 5000)
	for _, c := range []struct {
		of   Activity
		now  int64
		want float64
	}{{a, 150_000, 1000}, {a, 180_000, 500}, {a, 240_000, 0}, {fresh, 30_000, 500}} {
		if got := c.of.rate(start + c.now); got != c.want {
			t.Errorf("after %d ms: %v bytes per second, want %v", c.now, got, c.want)
		}
	}
}

func TestRowsFindGroups(t *testing.T) {
	use := func(role Role, client, group string, change ...func(*Use)) Use {
		u := seen(Key{Topic: "t", Role: role, Client: client, Host: "h", Group: group}, start, start)
		for _, f := range change {
			f(&u)
		}
		return u
	}
	reader := func(client string, change ...func(*Use)) Use { return use(Consumer, client, "", change...) }
	zk := func(group string) Use { return use(Member, group, group, func(u *Use) { u.ZooKeeper = true }) }
	later := func(u *Use) { u.First, u.Last = start+hourMs, start+hourMs }
	earlier := func(u *Use) { u.First, u.Last = start-hourMs, start-hourMs }
	for name, c := range map[string]struct {
		uses []Use
		want string
	}{
		"one reader on two nodes": {[]Use{reader("a"), reader("a")}, "a: (no group)"},
		"commits":                 {[]Use{reader("a"), use(GroupOffsets, "a", "g")}, "a: g"},
		"commits without a fetch": {[]Use{use(GroupOffsets, "a", "g")}, ""},
		"another principal":       {[]Use{reader("a"), use(GroupOffsets, "a", "g", func(u *Use) { u.Principal = "User:b" })}, "a: (no group)"},
		"another host":            {[]Use{reader("a"), use(GroupOffsets, "a", "g", func(u *Use) { u.Host = "x" })}, "a: (no group)"},
		"member":                  {[]Use{reader("a"), use(Member, "a", "g")}, "a: g"},
		"paused member":           {[]Use{use(Member, "a", "g")}, "a: g"},
		"ZooKeeper":               {[]Use{reader("g"), reader("a"), zk("g"), zk("g")}, "a: (no group); g: g via ZooKeeper"},
		"with a client ID":        {[]Use{reader("a"), zk("g"), zk("h")}, "a: g, h via ZooKeeper"},
		"that commits":            {[]Use{reader("a"), reader("b"), use(GroupOffsets, "b", "g"), zk("g")}, "a: (no group); b: g via ZooKeeper"},
		"ambiguous":               {[]Use{reader("a"), reader("b"), zk("g")}, "a: (no group); b: (no group); g: g via ZooKeeper"},
		"beside another group":    {[]Use{reader("a"), use(Member, "a", "x"), zk("g")}, "a: x; g: g via ZooKeeper"},
		"beside a tool":           {[]Use{reader("barnabas-cli"), zk("g")}, "barnabas-cli: (no group); g: g via ZooKeeper"},
		"beside a new library":    {[]Use{reader("a", func(u *Use) { u.Library = "kgo 1" }), zk("g")}, "a: (no group); g: g via ZooKeeper"},
		"after another reader":    {[]Use{reader("a", earlier), zk("g")}, "a: (no group); g: g via ZooKeeper"},
		"upgraded":                {[]Use{reader("g"), reader("g", later, func(u *Use) { u.Format = 2 }), zk("g")}, "g: g via ZooKeeper; g: (no group)"},
	} {
		var got []string
		for _, r := range Rows(slices.Clone(c.uses), start) {
			got = append(got, r.Client+": "+r.GroupText())
		}
		if text := strings.Join(got, "; "); text != c.want {
			t.Errorf("%s: %q, want %q", name, text, c.want)
		}
	}
}

func TestClientName(t *testing.T) {
	for clientID, want := range map[string]string{"g-ConsumerFetcherThread-g_host-1-abc-0-2": "g", "a\xffb": "a?b", "orders": "orders"} {
		if got := ClientName(clientID); got != want {
			t.Errorf("%q: %q, want %q", clientID, got, want)
		}
	}
	if IsTool("barnabas-client") || !IsTool("barnabas-cli") || !IsTool("barnabas-mirror-east") {
		t.Error("tools are not recognized by their whole ID or the mirrors' prefix")
	}
}
