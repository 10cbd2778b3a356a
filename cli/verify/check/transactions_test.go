package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// validCopy returns the history of a correct exactly-once copy of n records, in transactions of ten
// across two partitions. Every third transaction was aborted and retried, and the outcome of the last
// is unknown to its producer.
func validCopy(n int) (source []Record, copies []Written, outcomes map[string]Outcome) {
	source, _ = validHistory(n)
	outcomes = map[string]Outcome{}
	for i, r := range source {
		number := i / 10
		if number%3 == 0 {
			outcomes[fmt.Sprintf("%d, first attempt", number)] = Aborted
		}
		c := Written{Record: r, Transaction: fmt.Sprint(number), Size: 10}
		c.Client, c.Topic, c.Partition, c.Offset = "reader", "copy", int32(i%2), int64(i)
		copies, outcomes[c.Transaction] = append(copies, c), Committed
	}
	outcomes[copies[n-1].Transaction] = Asked
	return source, copies, outcomes
}

func TestCheckersOfTransactionsCatchPlantedFaults(t *testing.T) {
	all := func(source []Record, copies []Written, outcomes map[string]Outcome) []Fault {
		return slices.Concat(NoAborted(copies, outcomes), Whole(copies, outcomes), ExactCopy(source, copies))
	}
	source, copies, outcomes := validCopy(300)
	if faults := all(source, copies, outcomes); len(faults) > 0 {
		t.Fatalf("a valid copy has violations: %v", faults)
	}
	of := func(copies []Written, transaction string) []Written {
		return slices.DeleteFunc(slices.Clone(copies), func(c Written) bool { return c.Transaction != transaction })
	}
	without := func(copies []Written, transaction string) []Written {
		return slices.DeleteFunc(slices.Clone(copies), func(c Written) bool { return c.Transaction == transaction })
	}
	for name, c := range map[string]struct {
		plant func(copies []Written, outcomes map[string]Outcome) []Written
		rules string // expected violations, sorted
	}{
		"an aborted transaction is read": {func(all []Written, outcomes map[string]Outcome) []Written {
			again := of(all, "3")
			for i := range again {
				again[i].Transaction = "3, first attempt"
			}
			return append(again, all...)
		}, "aborted, copied twice"},
		"the first record alone of an aborted transaction is read": {func(all []Written, outcomes map[string]Outcome) []Written {
			again := of(all, "6")[0]
			again.Transaction = "6, first attempt"
			return append(all, again)
		}, "aborted, copied twice, torn"},
		"an uncommitted transaction is read": {func(all []Written, outcomes map[string]Outcome) []Written {
			delete(outcomes, "7")
			return all
		}, "aborted"},
		"one partition of a committed transaction is lost": {func(all []Written, _ map[string]Outcome) []Written {
			return slices.DeleteFunc(all, func(c Written) bool { return c.Transaction == "8" && c.Partition == 1 })
		}, "not copied, torn"},
		"a committed transaction is lost, its offsets are not": {func(all []Written, _ map[string]Outcome) []Written { return without(all, "9") }, "not copied, torn"},
		"an indeterminate transaction commits without its offsets": {func(all []Written, outcomes map[string]Outcome) []Written {
			again := of(all, "10")
			for i := range again {
				again[i].Transaction, again[i].Offset = "10, second attempt", again[i].Offset+1000
			}
			outcomes["10"], outcomes["10, second attempt"] = Asked, Committed
			return append(all, again...)
		}, "copied twice"},
		"a copy has another value": {func(all []Written, _ map[string]Outcome) []Written { all[17].CRC++; return all }, "not copied"},
		"a copied record has no source": {func(all []Written, outcomes map[string]Outcome) []Written {
			c := all[5]
			c.Key, c.Transaction, c.Size = "new", "new", 1
			outcomes["new"] = Committed
			return append(all, c)
		}, "from nowhere"},
	} {
		t.Run(name, func(t *testing.T) {
			source, copies, outcomes := validCopy(300)
			copies = c.plant(copies, outcomes)
			var violated []string
			for _, f := range all(source, copies, outcomes) {
				if !slices.Contains(violated, f.Rule) {
					violated = append(violated, f.Rule)
				}
			}
			slices.Sort(violated)
			if got := strings.Join(violated, ", "); got != c.rules {
				t.Errorf("violations %q, want %q", got, c.rules)
			}
		})
	}
	t.Run("an indeterminate transaction is aborted", func(t *testing.T) {
		source, copies, outcomes := validCopy(300)
		source, copies = source[:290], without(copies, "29")
		if faults := all(source, copies, outcomes); len(faults) > 0 {
			t.Errorf("either outcome is valid, but got %v", faults)
		}
	})
}
