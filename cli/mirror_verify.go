package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/mirror"
)

const mirrorVerifyHelp = `It compares topics, offset ranges, the checksum of every record, group offsets, topic settings and
ACLs. It changes nothing, and clients may be running. The exit status is 1 if anything differs or
cannot be read.

The command reads all records from both clusters as a Kafka client. The mirror's stored credentials
never leave the nodes, so a secured source needs --from-config.`

// mirrorVerification holds the flags of `mirror verify`.
type mirrorVerification struct {
	topics, fromConfig string
	options            compare.Options
	ignore             compare.Ignore
}

func (a *app) mirrorVerify() *cobra.Command {
	var v mirrorVerification
	c := newMirrorCall(mirrorapi.Describe, "Compare a mirror's copy with its source", mirrorVerifyHelp,
		"  barnabas mirror verify east\n"+
			"  barnabas mirror verify east --topics orders --from-config east.properties", func(c *mirrorCall) error {
			v.options.Progress = a.out.Stderr
			report, err := v.run(c)
			if err != nil {
				return err
			}
			report.Finish(v.ignore)
			return errors.Join(a.out.Result(report, "%s", report), report.Err())
		})
	c.Use = "verify NAME"
	f := c.Flags()
	f.Var(patternList{&v.topics}, "topics", "regular expressions for whole topic names, separated by commas (default all)")
	f.StringVar(&v.fromConfig, "from-config", "", "Kafka client properties file with the TLS and SASL settings for the source")
	f.DurationVar(&v.options.Wait, "wait", 20*time.Second, "how long the copy may take to catch up, once for metadata and once for records")
	f.Var(&v.ignore, "ignore", "accept the differences whose line matches; may be repeated")
	return c.Command
}

func (v *mirrorVerification) run(c *mirrorCall) (*compare.Report, error) {
	if v.options.Wait < 0 {
		return nil, usagef("--wait must not be negative")
	}
	settings, err := connect.ReadSettings(v.fromConfig, nil)
	if err != nil {
		return nil, usagef("--from-config: %v", err)
	}
	if keys, _ := connect.ReferringKeys(v.fromConfig); len(keys) > 0 { // the file was just read
		return nil, usagef("--from-config: %s refers to a config provider, and this command connects by itself: declare config.providers in the file", keys[0])
	}
	resp, err := c.send()
	if err != nil {
		return nil, err
	}
	if len(resp.Mirrors) != 1 || resp.Mirrors[0].Settings.From == nil {
		return nil, connect.NotAdmin("mirror verify", c.admin.List)
	}
	ctx, m := c.Context(), resp.Mirrors[0]
	if m.State == mirrorapi.Promoted {
		return nil, fmt.Errorf("mirror %s has ended, so its topics no longer follow the source: verify a mirror before promoting it", m.Name)
	}
	local, err := kafkaAddress(ctx, &c.admin)
	if err != nil {
		return nil, err
	}
	local.Network = connect.NetworkOf(ctx)
	copied, err := compare.Dial(ctx, "the copy", local)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the copy (%w): name the listener for --command-config with --bootstrap-server", err)
	}
	defer copied.Close()
	source, err := compare.Dial(ctx, "the source", compare.Address{Brokers: cmdline.SplitList(*m.Settings.From),
		ZooKeeper: *cmp.Or(m.Settings.ZooKeeper, new("")), ClusterID: m.SourceCluster, Settings: settings, Network: local.Network})
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the source (%w): "+
			"run the command on a host that reaches it, with its TLS and SASL settings in --from-config", err)
	}
	defer source.Close()
	return mirror.Verify(ctx, m, v.topics, source, copied, v.options)
}

// kafkaAddress returns the brokers of --bootstrap-server, or asks the admin ports for them.
func kafkaAddress(ctx context.Context, p *connect.AdminPort) (a compare.Address, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	who, err := p.Prepare(ctx)
	if a.Brokers, a.Settings = cmdline.SplitList(p.Brokers), who.Settings; err != nil || len(a.Brokers) > 0 {
		return a, err
	}
	var status struct {
		ClusterID string
		Brokers   []struct {
			Kafka                string
			Live, ControllerOnly bool
		}
	}
	for _, admin := range cmdline.SplitList(p.List) {
		// The status lists every log, so it can exceed the size that get accepts.
		err = who.Call(ctx, http.MethodGet, "mirror verify", admin, "/v1/status", nil, func(ok bool, from io.Reader) error {
			if !ok || json.NewDecoder(from).Decode(&status) != nil {
				return connect.NotAdmin("mirror verify", admin)
			}
			return nil
		})
		if err == nil {
			break
		}
	}
	for _, b := range status.Brokers {
		if b.Live && !b.ControllerOnly {
			a.Brokers = append(a.Brokers, b.Kafka)
		}
	}
	a.ClusterID = status.ClusterID
	return a, err
}
