// Command model is a deterministic model of a cluster. It runs random fault histories on a
// simulated network, disks and clocks until an invariant is violated. `make simulate MODEL=1`
// runs it. It finds faults in leases and elections that integration/simulate, which runs the real
// nodes, does not find yet.
//
// The decision logic is the broker's own: raftmeta/state, raftmeta/controller,
// groupcoord/coordinator, internal/lease, partition/replication and partition/log. The concurrent
// code around those packages is modelled here as events. All events run on one goroutine and all
// randomness comes from the seed, so every history can be replayed exactly.
//
// A history (history.go, plan.go, faults.go) runs in a world, which holds the event queue and the
// machines. A machine runs a node or a client. A node is a broker, with a Raft model, partition
// replicas and, on the Raft leader, a term that runs the controller and group coordinator. An
// incarnation is one registration of a broker, identified by its broker epoch. The clients are
// idempotent producers with ZooKeeper sessions (client), consumers in one group (member,
// oldConsumer) and transactional producers (writer).
//
// rules.go checks client guarantees, defences.go internal invariants, and committed.go
// transactions. A record is promised once it is acknowledged or visible to consumers.
//
// A report is a broker's heartbeat to the Raft leader, and a row is an entry of the metadata. A
// fetch gate briefly delays responses to a connection that seems to belong to an outgoing partition
// owner (groupcoord/fetchgate). A bystander is a reader outside the group that a gate can mistake
// for a member. Comments that start with "plant:" define deliberate bugs for integration/plants.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	seed := flag.Uint64("seed", rand.Uint64()>>32, "seed of the first history; later histories use consecutive seeds")
	total := flag.Duration("time", time.Minute, "how long to run, such as 90s or 10m")
	faults := flag.String("faults", "", "run only the seed's history, with only these fault numbers, such as 3,8")
	most := flag.Int("histories", 0, "number of histories to run; overrides -time")
	whole := flag.Bool("whole", false, "print a failing history without shrinking it")
	flag.Parse()
	seeded := false
	flag.Visit(func(f *flag.Flag) { seeded = seeded || f.Name == "seed" })
	switch {
	case flag.NArg() > 0:
		usageError("unexpected argument %q: separate list items with commas, without spaces", flag.Arg(0))
	case *total <= 0 || *most < 0:
		usageError("-time must be positive, and -histories must not be negative")
	case *faults != "" && !seeded:
		usageError("FAULTS selects faults of one history, so it requires SEED")
	case *faults != "":
		h, err := draw(*seed).chosen(*faults)
		if err != nil {
			usageError("%v", err)
		}
		replayAndExit(h)
	}
	fmt.Fprintf(os.Stderr, "playing from seed %d on; Ctrl-C ends it earlier\n", *seed)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends a history that hangs
	begun, played := time.Now(), 0
	for ; ctx.Err() == nil && (played < *most || *most == 0 && time.Since(begun) < *total); played++ {
		h := draw(*seed + uint64(played))
		if h.play().violation != "" {
			stop()
			fmt.Printf("seed %d breaks a rule\n", h.seed)
			if !*whole {
				fmt.Println("looking for a shorter history that does")
				h = h.shrink()
			}
			replayAndExit(h)
		}
	}
	simulated := time.Duration(played) * (faultPeriod + maxFaultDuration + recoveryPeriod)
	fmt.Printf("%d histories from seed %d on, %.1f hours of a cluster's life in %v: no rule was broken\n", played, *seed, simulated.Hours(), time.Since(begun).Round(time.Second))
	if ctx.Err() != nil {
		os.Exit(130)
	}
}

func usageError(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "model: "+format+"\n", args...)
	os.Exit(2)
}

// chosen keeps the faults in a comma-separated list of numbers.
func (h history) chosen(list string) (history, error) {
	var numbers []int
	for s := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || !slices.ContainsFunc(h.faults, func(f fault) bool { return f.number == n }) {
			return h, fmt.Errorf("seed %d has no fault %q: its faults have the numbers 0 to %d", h.seed, s, len(h.faults)-1)
		}
		numbers = append(numbers, n)
	}
	return h.only(numbers), nil
}

// replayAndExit runs a history, prints its log, and exits with status 1 on a violation, otherwise
// 0.
func replayAndExit(h history) {
	w := h.play()
	fmt.Printf("%d nodes, with the numbers from 0 on; then %d clients, %d members of a group, %d writers in transactions, and %d old consumers\n", h.nodes, clients, members, writers, oldConsumers)
	for _, f := range h.faults {
		fmt.Println(f)
	}
	fmt.Println()
	for _, line := range w.lines {
		fmt.Println(line)
	}
	if w.violation == "" {
		fmt.Println("\nno rule was broken")
		os.Exit(0)
	}
	fmt.Printf("\n%s\nthe same again: %s\n", w.violation, h.replayCommand())
	os.Exit(1)
}
