package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// measureLag has the node that returned a group's history measure its lag. A failure is only reported, because the
// history remains useful.
func measureLag(ctx context.Context, out *output.Printer, admin connect.AdminPort, path string) *lag.Report {
	admin.List, admin.ExtraTimeout = admin.Responder, lag.LongestWindow+10*time.Second
	var got adminapi.GroupExplanation
	err := admin.Get(ctx, "group explain", path+"?lag=true", &got)
	if err != nil {
		fmt.Fprintf(out.Stderr, "The lag was not measured: %v\n", err)
	} else if got.Lag == nil {
		fmt.Fprintf(out.Stderr, "The lag was not measured, because %s runs an older version. Choose another node with --admin.\n",
			admin.Responder)
	}
	return got.Lag
}

// printLag prints a report for each side of a group.
func printLag(out *output.Printer, report *lag.Report) error {
	for _, side := range report.Sides() {
		out.Printf("\n%s: %s\n", side.Title, lagText(side.Total()))
		for _, sentence := range append(side.Summary(), side.Notes...) {
			out.Printf("    %s\n", sentence)
		}
		needsTables := len(side.Members) == 0 // only its offsets show that such a group reads
		for _, f := range side.Findings {
			out.Printf("%s: %s\n", f.Cause, f.Evidence)
			if f.Remedy != "" {
				out.Printf("    %s\n", f.Remedy)
			}
			needsTables = needsTables || f.Cause != lag.KeepsUp
		}
		if !needsTables {
			continue
		}
		if err := printLagTables(out, side.Report); err != nil {
			return err
		}
	}
	return nil
}

func lagText(total lag.Total) string {
	return total.Format(func(n int64) string { return display.Count(int(n), "record") })
}

// printLagTables prints the members and partitions with the largest lag.
func printLagTables(out *output.Printer, r *lag.Report) error {
	const maxRows = 10
	members := [][]string{{"MEMBER", "HOST", "PARTITIONS", "LAG", "WRITTEN/S", "READ/S"}}
	for _, m := range r.Members {
		members = append(members, []string{
			m.ID,
			m.Host,
			strconv.Itoa(m.Partitions),
			orDash(&m.Records),
			lag.Rate(m.WriteRate),
			lag.Rate(m.ReadRate),
		})
	}
	partitions := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "FETCHED", "END", "LAG", "WRITTEN/S"}}
	for _, p := range r.Partitions {
		partitions = append(partitions, []string{
			p.Topic,
			strconv.Itoa(int(p.Partition)),
			orDash(p.Committed),
			orDash(p.Fetched),
			orDash(&p.End),
			orDash(&p.Records),
			lag.Rate(p.WriteRate),
		})
	}
	for _, rows := range [][][]string{members, partitions} {
		if len(rows) == 1 {
			continue
		}
		out.Printf("\n")
		if err := out.Table(rows[:min(len(rows), 1+maxRows)]); err != nil {
			return err
		}
		if len(rows) > 1+maxRows {
			out.Printf("These are the %d with the largest lag; -o json lists more.\n", maxRows)
		}
	}
	return nil
}
