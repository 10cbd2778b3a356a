package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

func (a *app) txnCommand() *cobra.Command {
	return group("txn", "List, describe and abort transactions", a.txnList(), a.txnDescribe(), a.txnAbort())
}

// txnInfo is the output of the txn commands for one transactional ID.
type txnInfo struct {
	ID         string     `json:"id"`
	State      string     `json:"state"`
	ProducerID int64      `json:"producerId"`
	Epoch      int16      `json:"epoch"`
	Timeout    string     `json:"timeout"`
	Began      *time.Time `json:"began"` // null before the first transaction
	Partitions string     `json:"partitions,omitempty"`

	timeout time.Duration
}

func (v *txnInfo) open() bool { return slices.Contains(openStates, v.State) }

func (v *txnInfo) age() string {
	if v.Began == nil || !v.open() {
		return "-"
	}
	return time.Since(*v.Began).Round(time.Second).String()
}

// openStates are the transaction states that block read_committed consumers.
var openStates = []string{"Ongoing", "PrepareCommit", "PrepareAbort"}

// listTransactions describes the transactional IDs in the given states, or all if states is empty.
func listTransactions(ctx context.Context, adm *kadm.Client, states []string) ([]txnInfo, error) {
	all, err := adm.ListTransactions(ctx, nil, states)
	if err != nil {
		return nil, fmt.Errorf("list transactions: %w", err)
	}
	infos := []txnInfo{}
	for names := range batch.Names(all.TransactionalIDs()) {
		some, err := transactions(ctx, adm, true, names...)
		if err != nil {
			return nil, err
		}
		infos = append(infos, some...)
	}
	return infos, nil
}

// transactions describes the named transactional IDs. An unknown ID is skipped if leaveOut is set,
// and is an error otherwise.
func transactions(ctx context.Context, adm *kadm.Client, leaveOut bool, names ...string) ([]txnInfo, error) {
	got, err := adm.DescribeTransactions(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("describe transactions: %w", err)
	}
	infos := make([]txnInfo, 0, len(got))
	for _, t := range got.Sorted() {
		if leaveOut && errors.Is(t.Err, kerr.TransactionalIDNotFound) {
			continue
		}
		if t.Err != nil {
			return nil, fmt.Errorf("describe transactions: %s: %w", t.TxnID, t.Err)
		}
		v := txnInfo{
			ID:         t.TxnID,
			State:      t.State,
			ProducerID: t.ProducerID,
			Epoch:      t.ProducerEpoch,
			timeout:    time.Duration(t.TimeoutMillis) * time.Millisecond,
		}
		v.Timeout = v.timeout.String()
		if t.StartTimestamp > 0 {
			began := time.UnixMilli(t.StartTimestamp)
			v.Began = &began
		}
		var parts []string
		for _, in := range t.Topics.Sorted() {
			parts = append(parts, in.Topic+"("+joinInts(in.Partitions)+")")
		}
		sort.Strings(parts)
		v.Partitions = strings.Join(parts, " ")
		infos = append(infos, v)
	}
	return infos, nil
}

func (a *app) txnList() *cobra.Command {
	var b connect.Brokers
	var open bool
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List transactional IDs, oldest open transaction first",
		Args:    cobra.NoArgs,
		Example: "  barnabas txn list",
		RunE: b.WithAdmin(func(cmd *cobra.Command, _ []string, adm *kadm.Client) error {
			var states []string
			if open {
				states = openStates
			}
			all, err := listTransactions(cmd.Context(), adm, states)
			if err != nil {
				return err
			}
			infos := []txnInfo{}
			for _, v := range all {
				if !open || v.open() {
					infos = append(infos, v)
				}
			}
			sort.SliceStable(infos, func(i, j int) bool {
				x, y := &infos[i], &infos[j]
				if x.open() != y.open() {
					return x.open()
				}
				return x.open() && x.Began.Before(*y.Began)
			})
			if a.out.IsJSON() {
				return a.out.JSON(infos)
			}
			rows := [][]string{{"ID", "STATE", "OPEN FOR", "TIMEOUT", "PRODUCER", "EPOCH", "PARTITIONS"}}
			for _, v := range infos {
				rows = append(rows, []string{
					v.ID,
					v.State,
					v.age(),
					v.Timeout,
					strconv.FormatInt(v.ProducerID, 10),
					strconv.Itoa(int(v.Epoch)),
					v.Partitions,
				})
			}
			return a.out.Table(rows)
		}),
	}
	b.AddFlags(cmd)
	cmd.Flags().BoolVar(&open, "open", false, "list only open transactions, which block read_committed consumers")
	return cmd
}

func (a *app) txnDescribe() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "describe ID...",
		Short:   "Show the producer and latest transaction of a transactional ID",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas txn describe copier-1",
		RunE: b.WithAdmin(func(cmd *cobra.Command, names []string, adm *kadm.Client) error {
			infos, err := transactions(cmd.Context(), adm, false, names...)
			if err != nil {
				return err
			}
			if a.out.IsJSON() {
				return a.out.JSON(infos)
			}
			for _, v := range infos {
				a.out.Printf("%s: %s, producer %d in epoch %d, timeout %s\n", v.ID, v.State, v.ProducerID, v.Epoch, v.Timeout)
				if v.Began != nil {
					a.out.Printf("  started %s\n", v.Began.Format(time.RFC3339))
				}
				if v.Partitions != "" {
					a.out.Printf("  partitions in the transaction: %s\n", v.Partitions)
				}
			}
			return nil
		}),
	}
	b.AddFlags(cmd)
	return cmd
}

func (a *app) txnAbort() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "abort ID...",
		Short:   "Abort open transactions and fence their producers",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas txn abort copier-1",
		RunE: b.WithClient(func(cmd *cobra.Command, names []string, cl *kgo.Client) error {
			infos, err := transactions(cmd.Context(), kadm.NewClient(cl), true, names...)
			if err != nil {
				return err
			}
			if err := prompt.Confirm(cmd, "abort the transaction of "+strings.Join(names, ", ")); err != nil {
				return err
			}
			all := make([]outcome, 0, len(names))
			for _, name := range names {
				o := outcome{Name: name, Error: "transactional ID not found"}
				if i := slices.IndexFunc(infos, func(v txnInfo) bool { return v.ID == name }); i >= 0 {
					o.Error = ""
					if err := abortTransaction(cmd.Context(), cl, &infos[i], cmdline.IsDryRun(cmd)); err != nil {
						o.Error = err.Error()
					}
				}
				all = append(all, o)
			}
			if cmdline.IsDryRun(cmd) {
				return reportOutcomes(a.out, "would abort", all)
			}
			return reportOutcomes(a.out, "aborted", all)
		}),
	}
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	return cmd
}

// abortTransaction sends InitProducerId for the transactional ID, as a new producer would. That aborts the
// open transaction and fences its producer.
func abortTransaction(ctx context.Context, cl *kgo.Client, v *txnInfo, dryRun bool) error {
	req, err := request.Abort(v.ID, v.State, int32(v.timeout.Milliseconds()))
	if err != nil || dryRun {
		return err
	}
	// The broker returns CONCURRENT_TRANSACTIONS until the abort markers are written.
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		if resp.ErrorCode != kerr.ConcurrentTransactions.Code || time.Now().After(deadline) {
			return kerr.ErrorForCode(resp.ErrorCode)
		}
	}
}
