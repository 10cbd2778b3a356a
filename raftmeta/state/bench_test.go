package state

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// One op is one command. batch is the number of commands per entry.
func BenchmarkApplyCreate(b *testing.B) {
	for _, batch := range []int{1, 32, 256} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			f := newFixture(b)
			f.s = roundTrip(b, f.s)
			s, err := Restore(snapshotBytes(b, f.s), false)
			if err != nil {
				b.Fatal(err)
			}
			s.Apply(2, 1, encode(b, create("/bench", ""), register(1, "d", "n")))
			seq, index := uint64(0), f.index+2
			data := make([]byte, 100)
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += batch {
				var cmds []*pb.Command
				for range batch {
					seq++
					cmds = append(cmds, &pb.Command{Version: CommandVersion, BrokerEpoch: 2, Seq: seq, Seen: max(seq, 512) - 512,
						Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: fmt.Sprintf("/bench/c%d", seq), Data: data}}})
				}
				e, err := proto.Marshal(&pb.Entry{Commands: cmds})
				if err != nil {
					b.Fatal(err)
				}
				index++
				if r := s.Apply(index, 1, e).Settled[0].Result; r.Code != pb.Code_OK {
					b.Fatal(r)
				}
			}
		})
	}
}

// BenchmarkCommits applies entries of 64 commits, one of each of 64 groups that have committed before.
func BenchmarkCommits(b *testing.B) {
	s := New()
	index := uint64(0)
	apply := func(cmds ...*pb.Command) {
		index++
		data, err := proto.Marshal(&pb.Entry{Commands: cmds})
		if err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		s.Apply(id.Index(index), 1, data)
		b.StopTimer()
	}
	b.StopTimer()
	apply(&pb.Command{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: 1}}})
	b.ReportAllocs()
	b.ResetTimer()
	for n := range b.N {
		cmds := make([]*pb.Command, 64)
		for g := range cmds {
			cmds[g] = &pb.Command{Version: 1, Term: 1, Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: fmt.Sprint("group-", g), Generation: -1,
				By: "client@127.0.0.1", From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: "orders", Offset: int64(n), LeaderEpoch: -1, RetentionMs: -1}}}}}
		}
		apply(cmds...)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/64, "ns/commit")
}

// BenchmarkRehearsal dry-runs a multi of ten creates in a tree of 100,000 znodes.
func BenchmarkRehearsal(b *testing.B) {
	stage := newFixture(b).s.View().Rehearse()
	stage.Do(0, create("/a", ""))
	for i := range 100_000 {
		stage.Do(0, create(fmt.Sprint("/a/", i), ""))
	}
	v := stage.View()
	var parts []*pb.Command
	for i := range 10 {
		parts = append(parts, create(fmt.Sprint("/a/5-", i), ""))
	}
	b.ReportAllocs()
	for b.Loop() {
		r := v.Rehearse()
		for _, part := range parts {
			if res := r.Do(0, part); res.Code != pb.Code_OK {
				b.Fatal(res)
			}
		}
	}
}

// BenchmarkZnodeWrites applies entries of one write, as a single ZooKeeper client causes them.
func BenchmarkZnodeWrites(b *testing.B) {
	const parent, offsets = "/bench-1767225600000000000", "/consumers/bench-0/offsets/bench"
	setData := func(path string, data []byte) *pb.Command {
		return &pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: path, Data: data, Version: -1}}}
	}
	for name, write := range map[string]func(n int) *pb.Command{
		"commit":   func(n int) *pb.Command { return setData(offsets+"/0", fmt.Append(nil, n)) },
		"set-100k": func(int) *pb.Command { return setData(parent, make([]byte, 100_000)) },
		"multi": func(n int) *pb.Command {
			var parts []*pb.Command
			for i := range 10 {
				parts = append(parts, create(fmt.Sprint(parent, "/", n%3, "-", 10*n+i), string(make([]byte, 100))))
			}
			return &pb.Command{Body: &pb.Command_Multi{Multi: &pb.Multi{Parts: parts}}}
		},
	} {
		b.Run(name, func(b *testing.B) {
			s := New()
			s.Apply(1, 1, encode(b,
				&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: MaxLevel}}},
				create(parent, ""), create("/consumers/bench-0", ""), create("/consumers/bench-0/offsets", ""),
				create(offsets, ""), create(offsets+"/0", "0")))
			entries := make([][]byte, b.N)
			for n := range entries {
				if n > 0 && len(entries[0]) > 10_000 { // they are all alike
					entries[n] = entries[0]
					continue
				}
				entries[n] = encode(b, write(n))
			}
			b.ReportAllocs()
			b.ResetTimer()
			for n, entry := range entries {
				r := s.Apply(id.Index(n+2), 1, entry).Settled[0].Result
				if r.Code != pb.Code_OK {
					b.Fatal(r)
				}
			}
		})
	}
}
