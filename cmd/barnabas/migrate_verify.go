package main

import (
	"errors"
	"math"
	"os"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

const migrateVerifyHelp = `Compare what barnabas serves with the files and znodes that Kafka left: topics, offset ranges,
the checksum of every record, group offsets, settings, quotas, SCRAM users and ACLs. Other
applications' znodes are compared with the state in which barnabas started.

Run it on every broker's host after the switch and before "migrate finish". It changes nothing, and
clients may be running. The exit status is 1 if anything differs or cannot be read.

New records and topics, advanced group offsets and expired records are listed as changes. They
count as differences only with --exact.`

const defaultVerifyWait = 10 * time.Second

func migrateVerify() *cobra.Command {
	s := newMigrateStep("verify", "Compare the migrated cluster with Kafka's files", "", " --command-config admin.properties --exact")
	s.Long, s.asNode = migrateVerifyHelp, true
	var o migrate.VerifyOptions
	var ignore compare.Ignore
	f := s.Flags()
	f.StringSliceVarP(&o.Brokers, "bootstrap-server", "b", nil, "brokers, host:port,... (default: this broker's advertised listener)")
	clientFile := f.String("command-config", "", "Kafka client properties file of a super user")
	f.StringSliceVar(&s.options.ZooKeeperFiles, "zookeeper-files", nil,
		"read a stopped ZooKeeper server's dataDir[,dataLogDir] instead of the copy that adopt made")
	f.BoolVar(&o.Exact, "exact", false, "count changes since the switch as differences")
	f.DurationVar(&o.Wait, "wait", defaultVerifyWait, "how long high watermarks may take to reach the ends of Kafka's logs")
	f.Var(&ignore, "ignore", "accept the differences whose line matches; may be repeated")
	return s.runs(func(h *migrate.Host) (err error) {
		if o.Wait < 0 {
			return cli.Usage(errors.New("--wait must not be negative"))
		}
		if o.Settings, err = cli.ClientSettings(*clientFile); err != nil {
			return err
		}
		report, err := s.verify(h, o, ignore)
		if err != nil {
			return err
		}
		return errors.Join(s.print(report, nil), report.Err())
	})
}

func (s *migrateStep) verify(h *migrate.Host, o migrate.VerifyOptions, ignore compare.Ignore) (*compare.Report, error) {
	if os.Getenv("GOMEMLIMIT") == "" { // the keys of a compacted partition may exceed the limit of the other steps
		debug.SetMemoryLimit(math.MaxInt64)
	}
	o.Progress = s.ErrOrStderr()
	report, err := h.Verify(s.Context(), o)
	if err != nil {
		return nil, err
	}
	report.Finish(ignore)
	return report, nil
}
