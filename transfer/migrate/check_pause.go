package migrate

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file reports the znodes' share of the pause, and helps to delete the idle groups that usually cause it.
// ZooKeeper never expires a group. Only the operator knows which offsets are still needed, so barnabas deletes none.

// PauseForecast is the part of a switch's pause that is known before an import.
type PauseForecast struct {
	Seconds      float64 `json:"seconds"`
	Znodes       int     `json:"znodes"`
	ZnodeSeconds float64 `json:"znodeSeconds"`
	// IdleGroups is set only if the znodes lengthen the pause noticeably. The longest idle come first.
	IdleGroups []IdleGroups `json:"idleGroups,omitempty"`
}

// IdleGroups sums up the ZooKeeper-based groups that have been idle for at least Hours.
type IdleGroups struct {
	Hours  int `json:"hours"`
	Groups int `json:"groups"`
	Znodes int `json:"znodes"`
	// Examples are names that the entries with more Hours do not cover.
	Examples []string `json:"examples"`
}

// idleHours are the rows of the report: a year, a month, a week, a day, an hour, and no minimum.
var idleHours = []int{365 * 24, 30 * 24, 7 * 24, 24, 1, 0}

const shownIdleGroups = 3

func (ch *checker) forecastPause(in *inspection, findings *Findings) PauseForecast {
	causes := pauseCauses{znodes: len(in.tree.Nodes), replicas: len(in.assigned())}
	forecast := PauseForecast{Seconds: causes.total().Seconds(), Znodes: causes.znodes, ZnodeSeconds: znodePause(causes.znodes).Seconds()}
	if !causes.hasManyZnodes() {
		return forecast
	}
	forecast.IdleGroups = sumIdleGroups(in.cluster.IdleGroups(in.tree, time.Now()))
	remedy := "to shorten it, delete the znodes that applications no longer need"
	if len(forecast.IdleGroups) > 0 {
		list := shell.Barnabas("migrate check").With("--config", ch.File).With("--idle-groups", "AGE")
		remedy = fmt.Sprintf("to shorten it, delete the longest idle groups first, which loses their offsets. "+
			"Choose an AGE from the table, save the output of %s as idle.txt, review the file, "+
			"and run `zookeeper-shell.sh HOST:PORT < idle.txt` without a chroot", list.Code())
	}
	if causes.total() > DefaultMaxPause {
		remedy += ". Otherwise `migrate switch` refuses unless it gets a limit such as " + causes.sufficientLimit()
	}
	findings.warn(remedy, "a switch pauses for at least %.1f s, with %s", forecast.Seconds, describeZnodePause(causes.znodes))
	return forecast
}

// sumIdleGroups takes the longest idle group first. It leaves out the rows that would add no group.
func sumIdleGroups(groups []kafkameta.IdleGroup) (rows []IdleGroups) {
	var row IdleGroups
	for _, hours := range idleHours {
		row.Hours, row.Examples = hours, nil
		for _, g := range groups[row.Groups:] {
			if g.Idle < time.Duration(hours)*time.Hour {
				break
			}
			row.Groups++
			row.Znodes += g.Znodes
			if len(row.Examples) < shownIdleGroups {
				row.Examples = append(row.Examples, path.Base(g.Path))
			}
		}
		if row.Examples != nil {
			rows = append(rows, row)
		}
	}
	return rows
}

func (p PauseForecast) print(w io.Writer) {
	fmt.Fprintf(w, "pause\tin a switch, at least %.1f s, with %s\n", p.Seconds, describeZnodePause(p.Znodes))
}

func (p PauseForecast) printIdleGroups(w io.Writer) {
	if len(p.IdleGroups) > 0 {
		fmt.Fprintln(w, "\nIDLE FOR AT LEAST\tZOOKEEPER GROUPS\tZNODES\tPAUSE\tFOR EXAMPLE")
	}
	for _, row := range p.IdleGroups {
		fmt.Fprintf(w, "%dh\t%s\t%s\t%.1f s\t%s\n", row.Hours, display.Thousands(row.Groups), display.Thousands(row.Znodes),
			znodePause(row.Znodes).Seconds(), strings.Join(row.Examples, ", "))
	}
}

// DeletionScript has the commands of zookeeper-shell.sh that delete idle groups, the longest idle first.
type DeletionScript struct {
	Commands []string `json:"commands"`
	// Skipped has the paths of the idle groups that the shell could mistake for others.
	Skipped []string `json:"skipped,omitempty"`
}

func (s *DeletionScript) String() string {
	var b strings.Builder
	for _, command := range s.Commands {
		fmt.Fprintln(&b, command)
	}
	return b.String()
}

// plainPath matches the paths that every release of ZooKeeper's shell reads literally. Old ones split a line at
// each space, even between quotes, and would delete the group whose name is the first word.
var plainPath = lazyregexp.New(`^[\w/.:@+=,-]+$`)

// IdleGroupScript covers the ZooKeeper-based groups that have been idle for at least age. It writes nothing.
func (h *Host) IdleGroupScript(ctx context.Context, age time.Duration) (*DeletionScript, error) {
	defer reportWhile(h.Waiting, "reading ZooKeeper")()
	in, err := h.inspect(ctx)
	if err != nil {
		return nil, err
	}
	deleteTree := "deleteall "
	if in.plan.Release.Before("2.4") { // these ship the shell of ZooKeeper 3.4
		deleteTree = "rmr "
	}
	script := &DeletionScript{Commands: []string{}}
	for _, g := range in.cluster.IdleGroups(in.tree, time.Now()) {
		switch {
		case g.Idle < age:
		case plainPath.MatchString(g.Path):
			script.Commands = append(script.Commands, deleteTree+g.Path)
		default:
			script.Skipped = append(script.Skipped, g.Path)
		}
	}
	return script, nil
}
