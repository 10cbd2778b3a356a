package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"
)

// machineBegins ends what people wrote in the file of results. All that follows is renewed.
const machineBegins = "Machine: "

// encrypted is before the table of -tls.
const encrypted = `
## With TLS

All connections use TLS 1.3 with one P-256 key. Ratios compare with Kafka over TLS and with the same system in plaintext.
` + "`make bench BENCH=-tls`" + ` updates this table.

`

// tables are told apart by their number of columns.
var tables = []struct {
	before, head string
}{
	{"", "| Workload | System | Records/s or p50 | Ratio | CPU or p99 | Ratio | Memory | Build |\n"},
	{encrypted, "| Workload | System | Records/s or p50 | To Kafka | To plaintext | CPU or p99 | To Kafka | To plaintext | Memory | Build |\n"},
}

// report prints the rows of a line, and renews them in the file of results if there is one.
func report(o options, all []system, l line, rounds, bases [][]result) error {
	version, err := exec.Command(o.bin, "version").Output()
	if err != nil {
		return fmt.Errorf("%s version: %w", o.bin, err)
	}
	measured := strings.Fields(string(version) + " ? ?")[1]
	var rows [][]string
	for i, s := range all {
		to := [][]result{bases[i]}
		if s.Plain != nil {
			to = [][]result{rounds[0], bases[i]}
		}
		row := append(cells(l, s, rounds[i], to), measured)
		fmt.Println(strings.Join(row, "  "))
		rows = append(rows, row)
	}
	if o.results == "" {
		return nil
	}
	return renew(o.results, rows)
}

// renew puts rows in the place of those of the same line and system.
func renew(file string, rows [][]string) error {
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for text := range strings.Lines(string(old)) {
		row := strings.Split(strings.Trim(strings.TrimSpace(text), "|"), "|")
		for i := range row {
			row[i] = strings.TrimSpace(row[i])
		}
		measured := slices.ContainsFunc(lines, func(l line) bool { return l.name == row[0] })
		if measured && !slices.ContainsFunc(rows, func(r []string) bool { return len(r) == len(row) && r[0] == row[0] && r[1] == row[1] }) {
			rows = append(rows, row)
		}
	}
	place := func(row []string) int {
		return slices.IndexFunc(lines, func(l line) bool { return l.name == row[0] })*len(known) + slices.Index(known, row[1])
	}
	slices.SortFunc(rows, func(a, b []string) int { return place(a) - place(b) })
	var out bytes.Buffer
	preface, _, _ := strings.Cut(string(old), machineBegins)
	fmt.Fprintf(&out, "%s%s%s\n\n", preface, machineBegins, machine())
	for _, t := range tables {
		columns := strings.Count(t.head, "|") - 1
		before := fmt.Sprintf("%s%s%s|\n", t.before, t.head, strings.Repeat("|---", columns))
		for _, row := range rows {
			if len(row) == columns {
				fmt.Fprintf(&out, "%s| %s |\n", before, strings.Join(row, " | "))
				before = ""
			}
		}
	}
	return os.WriteFile(file, out.Bytes(), 0o644)
}

// machine describes what this runs on.
func machine() string {
	field := func(file, name string) string {
		b, _ := os.ReadFile(file)
		_, rest, _ := strings.Cut(string(b), name)
		rest, _, _ = strings.Cut(rest, "\n")
		return strings.TrimSpace(strings.TrimLeft(rest, "\t :"))
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	java, _ := exec.Command("java", "-version").CombinedOutput()
	first, _, _ := strings.Cut(string(java), "\n")
	return fmt.Sprintf("%d cores of %s, %s of memory, Linux %s, %s, %s.", runtime.NumCPU(), field("/proc/cpuinfo", "model name"),
		field("/proc/meminfo", "MemTotal"), strings.TrimSpace(string(kernel)), first, runtime.Version())
}

// cells are the figures of a system, with their ratios to those of others.
func cells(l line, s system, rs []result, others [][]result) []string {
	of := func(rs []result, f func(result) float64) (out []float64) {
		for _, r := range rs {
			out = append(out, f(r))
		}
		return out
	}
	one, two := func(r result) float64 { return r.rate }, func(r result) float64 { return r.cpu }
	show := func(rate, cpu float64) (string, string) {
		return fmt.Sprintf("%.0f", rate), fmt.Sprintf("%.0f ns", cpu)
	}
	if l.latency {
		one, two = func(r result) float64 { return float64(r.p50) }, func(r result) float64 { return float64(r.p99) }
		show = func(p50, p99 float64) (string, string) {
			return time.Duration(p50).Round(time.Microsecond).String(), time.Duration(p99).Round(time.Microsecond).String()
		}
	}
	if l.transactions {
		two = func(r result) float64 { return float64(r.p99) }
		show = func(rate, p99 float64) (string, string) {
			return fmt.Sprintf("%.0f", rate), time.Duration(p99).Round(time.Microsecond).String()
		}
	}
	first, second := show(median(of(rs, one)), median(of(rs, two)))
	row := []string{l.name, s.Name, first}
	for _, base := range others {
		row = append(row, ratio(of(rs, one), of(base, one)))
	}
	row = append(row, second)
	for _, base := range others {
		row = append(row, ratio(of(rs, two), of(base, two)))
	}
	return append(row, fmt.Sprintf("%.0f MB", float64(rs[len(rs)-1].peak)/1e6))
}

func median(xs []float64) float64 {
	s := slices.Sorted(slices.Values(xs))
	return s[len(s)/2]
}

// ratio formats the median and range of the per-round ratios. The baseline itself has no range.
func ratio(xs, base []float64) string {
	if slices.Equal(xs, base) {
		return "1"
	}
	var rs []float64
	for i := range xs {
		rs = append(rs, xs[i]/base[i])
	}
	return fmt.Sprintf("%.2f (%.2f-%.2f)", median(rs), slices.Min(rs), slices.Max(rs))
}
