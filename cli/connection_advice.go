package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// entrances are the flags that name where a verb begins, with the port that goes without saying and what to do when nobody is there.
var connectionHints = []struct{ flag, port, otherwise string }{
	{"bootstrap-server", "9092", "start a local broker with `barnabas dev`, or specify one with -b host:9092"},
	{"admin", "8080", "start a local broker with `barnabas server` or `barnabas dev`, or specify an admin port with --admin host:8080"},
	{"zookeeper", "2181", "start a local broker with `barnabas dev`, or specify a ZooKeeper port with --zookeeper host:2181"},
}

// markUnreached has the verbs below cmd say what to do when they find nobody.
func addConnectionAdvice(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			err := run(cmd, args)
			if advice := connectionAdvice(cmd, err); advice != "" {
				return fmt.Errorf("%w: %s", err, advice)
			}
			return err
		}
	}
	for _, sub := range cmd.Commands() {
		addConnectionAdvice(sub)
	}
}

// unreached is what to do about an address that nobody answers at; "" when err is about something else.
func connectionAdvice(cmd *cobra.Command, err error) string {
	where := unreachableAddress(err)
	if where == "" || cmd.Context().Err() != nil {
		return ""
	}
	if web := (*url.Error)(nil); errors.As(err, &web) && cmd.Flag("admin") != nil && cmd.Flags().Changed("bootstrap-server") {
		return "the broker responds, but its admin port is unreachable: specify a reachable one with --admin host:8080"
	}
	named := false
	for _, e := range connectionHints {
		f := cmd.Flags().Lookup(e.flag)
		if f == nil {
			continue
		}
		list, _, _ := strings.Cut(f.Value.String(), "/") // a chroot
		if slices.ContainsFunc(splitList(list), func(addr string) bool { return sameAddress(cmd.Context(), addr, e.port, where) }) {
			if f.Changed {
				return "start that broker, or correct " + originOf(cmd, e.flag)
			}
			return e.otherwise
		}
		named = named || f.Value.String() != ""
	}
	if !named {
		return ""
	}
	return fmt.Sprintf("a broker advertises %s, which is unreachable from this host: start that broker, or correct its advertised.listeners", where)
}

// dialed is the address, or the host, that err says could not be connected to.
func unreachableAddress(err error) string {
	var web *url.Error
	var op *net.OpError
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		return dns.Name
	case errors.As(err, &op) && op.Op == "dial" && op.Addr != nil:
		return op.Addr.String()
	case errors.As(err, &web) && errors.Is(err, context.DeadlineExceeded):
		if u, err := url.Parse(web.URL); err == nil {
			return u.Host
		}
	}
	return ""
}

// sameAddress says whether addr, as a user writes it, leads to where.
func sameAddress(ctx context.Context, addr, port, where string) bool {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		host, p = addr, port
	}
	if host == where || net.JoinHostPort(host, p) == where {
		return true
	}
	ips, _ := net.DefaultResolver.LookupHost(ctx, host) // none: then the host itself was not found
	return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, p) == where })
}
