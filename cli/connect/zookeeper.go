package connect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/zkimport"
)

// ZooKeeper is the flag that names ZooKeeper servers, with an optional chroot.
type ZooKeeper struct {
	List, Config string

	stderr func() io.Writer // set by AddFlags
}

// AddFlags adds --zookeeper and --command-config to cmd.
func (z *ZooKeeper) AddFlags(cmd *cobra.Command) {
	z.stderr = cmd.ErrOrStderr
	cmd.Flags().StringVarP(&z.List, "zookeeper", "z", "localhost:2181", "ZooKeeper servers, host:port,...[/chroot]")
	cmd.Flags().StringVar(&z.Config, "command-config", "",
		"Kafka client properties file: security.protocol, ssl.* and the user name and password in sasl.jaas.config")
}

// WithSession opens a session, calls fn and closes the session. It fails when the servers refuse
// connections, and when no session begins within ten seconds.
func (z *ZooKeeper) WithSession(ctx context.Context, fn func(conn *zk.Conn, chroot string) error) error {
	servers, chroot := SplitServers(z.List)
	if len(servers) == 0 {
		return cmdline.Usagef("--zookeeper is empty")
	}
	who, err := ReadAccount(z.Config)
	if err != nil {
		return err
	}
	if z.stderr != nil {
		who = who.WarnIfAnonymous(z.stderr())
	}
	// go-zookeeper retries forever, so the dialer reports its errors here. A rejected credential ends the
	// wait at once. Connection errors accumulate in refused, and end it when that is full.
	refused, denied := make(chan error, 2*len(servers)), make(chan error, 1) // a host name may have two addresses
	conn, events, err := zk.Connect(
		servers,
		10*time.Second,
		zk.WithHostProvider(who.ZooKeeperHosts()),
		zk.WithLogInfo(false),
		zk.WithLogger(quiet{}),
		zk.WithDialer(who.DialZooKeeper(ctx, func(err error) {
			to := refused
			if errors.Is(err, zkimport.ErrLogin) {
				to = denied
			}
			select {
			case to <- err:
			default:
			}
		})),
	)
	if err != nil {
		return cmdline.Usage(err)
	}
	defer conn.Close()
	timeout := time.NewTimer(10 * time.Second)
	defer timeout.Stop()
	for {
		if len(refused) == cap(refused) {
			return fmt.Errorf("no ZooKeeper server is reachable: %w", <-refused)
		}
		select {
		case ev := <-events:
			if ev.State == zk.StateHasSession {
				return fn(conn, chroot)
			}
		case err := <-denied:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout.C:
			return fmt.Errorf("no ZooKeeper session with %s within 10 s: is that a ZooKeeper port?", strings.Join(servers, ","))
		}
	}
}

// SplitServers reads host:port,...[/chroot].
func SplitServers(text string) (servers []string, chroot string) {
	list, chroot, _ := strings.Cut(text, "/")
	if chroot = strings.Trim(chroot, "/"); chroot != "" {
		chroot = "/" + chroot
	}
	return cmdline.SplitList(list), chroot
}

// quiet drops the library's log lines: failures come back as errors.
type quiet struct{}

func (quiet) Printf(string, ...any) {}

// DialAnonymous connects with the account's TLS settings, but without SASL or a client certificate.
func (who Account) DialAnonymous(ctx context.Context, addr string) (net.Conn, error) {
	anonymous := Account{TLS: who.TLS.Clone()}
	if anonymous.TLS != nil {
		anonymous.TLS.Certificates, anonymous.TLS.GetClientCertificate = nil, nil
	}
	return anonymous.DialZooKeeper(ctx, func(error) {})("tcp", addr, 10*time.Second)
}
