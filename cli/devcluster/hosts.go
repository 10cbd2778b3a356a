package devcluster

import (
	"cmp"
	"fmt"
	"net"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// hosts are where the client ports listen and what clients are told to connect to. The zero value is
// loopback.
type hosts struct {
	Listen    string `json:"listen,omitempty"`
	Advertise string `json:"advertise,omitempty"`
}

var hostName = lazyregexp.New(`^[A-Za-z0-9._-]*$`)

// CheckHosts validates Config.Listen and Config.Advertise.
func CheckHosts(listen, advertise string) error {
	for flag, host := range map[string]string{"--listen": listen, "--advertise": advertise} {
		if net.ParseIP(host) == nil && !hostName.MatchString(host) {
			return fmt.Errorf("%s %q: use a host name or IP address, without a port", flag, host)
		}
	}
	if net.ParseIP(advertise).IsUnspecified() {
		return fmt.Errorf("--advertise %s: use an address that clients can connect to", advertise)
	}
	return nil
}

func (h hosts) bound() string { return cmp.Or(h.Listen, loopback) }

// local is the host at which this machine reaches the nodes.
func (h hosts) local() string {
	if net.ParseIP(h.Listen).IsUnspecified() {
		return loopback
	}
	return h.bound()
}

func (h hosts) advertised() string { return cmp.Or(h.Advertise, h.local()) }

var (
	listenersLine   = lazyregexp.New(`(?m)^listeners=.*$`)
	advertisedLine  = lazyregexp.New(`(?m)^advertised\.listeners=.*\n?`)
	clusterPortLine = lazyregexp.New(`(?m)^cluster\.port=`)
	listenerHost    = lazyregexp.New(`://[^,]*:`)
)

// apply rewrites the hosts in a node's configuration and keeps the listeners' names and ports. The
// cluster port stays on loopback.
func (h hosts) apply(text string) string {
	text = clusterPortLine.ReplaceAllLiteralString(advertisedLine.ReplaceAllLiteralString(text, ""), "cluster.listener="+loopback+":")
	return listenersLine.ReplaceAllStringFunc(text, func(line string) string {
		at := func(host string) string {
			return listenerHost.ReplaceAllLiteralString(line, "://"+net.JoinHostPort(host, ""))
		}
		lines := []string{at(h.bound())}
		if h.advertised() != h.bound() {
			lines = append(lines, "advertised."+at(h.advertised()))
		}
		return strings.Join(lines, "\n")
	})
}
