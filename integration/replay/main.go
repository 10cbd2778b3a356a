// Command replay applies metadata log entries to the state machine and prints the state hash after
// each. Building it from two versions and comparing the output shows whether they diverge.
package main

import (
	"bufio"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// entry is a metadata log entry. The input file holds gob-encoded entries.
type entry struct {
	Index, Term uint64
	Data        []byte
}

func main() {
	from := flag.String("from", "", "snapshot to begin with")
	to := flag.String("to", "", "snapshot to write at the end")
	flag.Parse()
	if err := replay(*from, flag.Arg(0), *to); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

func replay(from, entries, to string) error {
	st, err := begin(from)
	if err != nil {
		return err
	}
	f, err := os.Open(entries)
	if err != nil {
		return err
	}
	defer f.Close()
	in, out := gob.NewDecoder(bufio.NewReader(f)), bufio.NewWriter(os.Stdout)
	for {
		var e entry
		if err := in.Decode(&e); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		applyEntry(st.Apply, e)
		fmt.Fprintf(out, "%d %016x\n", e.Index, st.Hash())
	}
	if err := out.Flush(); err != nil || to == "" {
		return err
	}
	snapshot, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = st.Snapshot().WriteTo(snapshot)
	return errors.Join(err, snapshot.Close())
}

// applyEntry infers the types of index and term. This file is also built in the trees of earlier releases,
// where their package has another path.
func applyEntry[Index, Term ~uint64](apply func(Index, Term, []byte) state.Applied, e entry) {
	apply(Index(e.Index), Term(e.Term), e.Data)
}

func begin(snapshot string) (*state.State, error) {
	if snapshot == "" {
		st := state.New()
		st.TrackHash()
		return st, nil
	}
	f, err := os.Open(snapshot)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return state.Restore(f, true)
}
