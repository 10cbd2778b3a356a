package check

import (
	"fmt"
	"testing"
)

// numbered returns n sequential records from one producer, spread over two partitions.
func numbered(n int) (all []Record) {
	for i := range n {
		key := []byte(fmt.Sprint("producer-1-", i))
		all = append(all, NewRecord("final", "t", int32(i%2), int64(i/2), key, key))
	}
	return all
}

func TestReceived(t *testing.T) {
	final := numbered(100)
	for _, c := range []struct {
		name string
		add  func(g *Received)
		want string
	}{
		{"all records, some redelivered", func(g *Received) {
			for _, r := range append(numbered(100), final[:7]...) {
				g.Add(r)
			}
			if g.Count() != 100 || g.Again != 7 {
				t.Errorf("%d records, %d again", g.Count(), g.Again)
			}
		}, "[]"},
		{"one record missing", func(g *Received) {
			for _, r := range append(numbered(50), final[51:]...) {
				g.Add(r)
			}
		}, "[not received: group g: 1 records of t-0 were never received, the first at offset 25, the last at 25]"},
		{"the last records missing", func(g *Received) {
			for _, r := range numbered(96) {
				g.Add(r)
			}
		}, "[not received: group g: 2 records of t-0 were never received, the first at offset 48, the last at 49 " +
			"not received: group g: 2 records of t-1 were never received, the first at offset 48, the last at 49]"},
		{"a wrong value", func(g *Received) {
			all := numbered(100)
			all[3].CRC++
			for _, r := range all {
				g.Add(r)
			}
		}, "[two values: group g: 1 records of t-1 were received with another content, the first at offset 1, the last at 1]"},
		{"a record that is not in the log", func(g *Received) {
			for _, r := range numbered(101) {
				g.Add(r)
			}
		}, "[gone: group g: 1 records of t-0 were received, and are gone, the first at offset 50, the last at 50]"},
		{"two values at one offset", func(g *Received) {
			for _, r := range numbered(100) {
				g.Add(r)
			}
			again := final[4]
			again.Key = "x"
			g.Add(again)
		}, "[two values: group g: 1 records of t-0 were received with another content, the first at offset 2, the last at 2]"},
	} {
		g := NewReceived("g")
		c.add(g)
		if got := fmt.Sprint(g.Missing(final)); got != c.want {
			t.Errorf("%s: %s", c.name, got)
		}
	}
}

func TestReadOrder(t *testing.T) {
	o := NewReadOrder("m")
	read := func(partition int32, offset int64) bool {
		_, ok := o.Read(Record{Topic: "t", Partition: partition, Offset: offset})
		return ok
	}
	for i := int64(5); i < 9; i++ {
		if !read(0, i) || !read(1, i+100) {
			t.Fatal("consecutive offsets were reported as a violation")
		}
	}
	if read(0, 10) {
		t.Error("a skipped offset was not detected")
	}
	if read(1, 108) {
		t.Error("a repeated offset was not detected")
	}
	o.Forget(map[string][]int32{"t": {0}})
	if !read(0, 3) || read(1, 3) {
		t.Error("only a revoked partition may restart at another offset")
	}
}

func TestInOrder(t *testing.T) {
	if faults := InOrder(numbered(100)); len(faults) > 0 {
		t.Error(faults)
	}
	all := numbered(100)
	all[10].Key, all[14].Key = all[14].Key, all[10].Key // both of partition 0
	if faults := fmt.Sprint(InOrder(all)); faults != "[order of writes: producer-1 sent 12 before 14, but they are at t-0@6 and t-0@5]" {
		t.Error(faults)
	}
	all[10].Key = "x"
	if faults := InOrder(all); len(faults) != 2 || faults[0].Rule != "stranger" {
		t.Error(faults)
	}
}
