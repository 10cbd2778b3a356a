package connect

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
)

// Hints lists the address flags, each with its default port and the advice to give when
// its default address is unreachable.
var Hints = []struct{ Flag, Port, Otherwise string }{
	{"bootstrap-server", "9092", "start a local broker with `barnabas dev`, or specify one with -b host:9092"},
	{"admin", "8080", "start a local broker with `barnabas server` or `barnabas dev`, or specify an admin port with --admin host:8080"},
	{"zookeeper", "2181", "start a local broker with `barnabas dev`, or specify a ZooKeeper port with --zookeeper host:2181"},
}

// AddAdvice makes cmd and its subcommands append advice to connection errors.
func AddAdvice(cmd *cobra.Command) {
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
		AddAdvice(sub)
	}
}

// connectionAdvice returns the remedy for a connection error, or "" for any other error.
func connectionAdvice(cmd *cobra.Command, err error) string {
	if mismatch, ok := errors.AsType[x509.HostnameError](err); ok && mismatch.Host == localhost {
		return "address the node by a name in its certificate, with -b host:9092 or, for its admin port, --admin host:8080"
	}
	_, isAdminRequest := errors.AsType[*url.Error](err)
	isAdminRequest = isAdminRequest && cmd.Flag("admin") != nil
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted && isAdminRequest {
		return "name the certificate authority in --command-config, with ssl.truststore.location and security.protocol=SSL or SASL_SSL"
	}
	if isAdminRequest && errors.Is(err, http.ErrSchemeMismatch) {
		return "that port has no TLS: use http:// and client properties without TLS"
	}
	where := unreachableAddress(err)
	if where == "" || cmd.Context().Err() != nil {
		return ""
	}
	if isAdminRequest && cmd.Flags().Changed("bootstrap-server") {
		return "the broker responds, but its admin port is unreachable: specify a reachable one with --admin host:8080"
	}
	// If the unreachable address is in none of the flags although one has a value, the client must have
	// learned it from a broker's metadata.
	named := false
	for _, e := range Hints {
		f := cmd.Flags().Lookup(e.Flag)
		if f == nil {
			continue
		}
		matches := func(addr string) bool { return sameAddress(cmd.Context(), addr, e.Port, where) }
		if slices.ContainsFunc(addressesIn(e.Flag, f.Value.String()), matches) {
			if f.Changed {
				return "start that broker, or correct " + OriginOf(cmd, e.Flag)
			}
			return e.Otherwise
		}
		named = named || f.Value.String() != ""
	}
	if !named {
		return ""
	}
	return fmt.Sprintf("a broker advertises %s, which is unreachable from this host: start that broker, or correct its advertised.listeners", where)
}

// addressesIn returns the hosts and ports in the value of an address flag.
func addressesIn(flag, value string) (addresses []string) {
	if flag != "admin" {
		list, _, _ := strings.Cut(value, "/") // strip a ZooKeeper chroot
		return cmdline.SplitList(list)
	}
	parsed, _ := parseAdminList("--admin", value) // CheckAdminFlag has accepted it
	for _, a := range parsed {
		hostPort, _, _ := strings.Cut(a.hostPort, "/")
		addresses = append(addresses, hostPort)
	}
	return addresses
}

// unreachableAddress extracts the address or host from a connection error, or returns "".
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

// sameAddress reports whether addr, whose port defaults to port, equals or resolves to where.
func sameAddress(ctx context.Context, addr, port, where string) bool {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		host, p = addr, port
	}
	if host == where || net.JoinHostPort(host, p) == where {
		return true
	}
	ips, _ := net.DefaultResolver.LookupHost(ctx, host) // an unresolvable host was compared above
	return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, p) == where })
}
