package connect

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
)

const adminForms = "use host:port, http://host:port or https://host:port, such as localhost:8080"

// adminAddress is one element of --admin.
type adminAddress struct {
	scheme   string // "http", "https", or "" to follow the client properties
	hostPort string // without a scheme, it is kept as given, and so may lack the port or have a proxy's path
	problem  error  // why it is malformed, or nil
}

const optionalAnnotation = "optional"

// MarkAdminOptional exempts a command that may not need the admin port from CheckAdminFlag.
func MarkAdminOptional(cmd *cobra.Command) {
	_ = cmd.Flags().SetAnnotation("admin", optionalAnnotation, []string{"true"}) // fails only without the flag
}

// CheckAdminFlag rejects an unusable --admin before the command prompts, waits or connects.
// It warns of malformed addresses beside a usable one.
func CheckAdminFlag(cmd *cobra.Command, stderr io.Writer) error {
	flag := cmd.Flag("admin")
	if flag == nil || flag.Annotations[optionalAnnotation] != nil {
		return nil
	}
	addresses, err := parseAdminList(OriginOf(cmd, "admin"), cmdline.FlagValue(cmd, "admin"))
	for _, a := range addresses {
		if a.problem != nil {
			fmt.Fprintf(stderr, "warning: %v\n", a.problem)
		}
	}
	return err
}

// parseAdminList parses a list of admin addresses, of which one must be usable. The others stay in the
// list, and fail if they are needed. origin names its source in errors.
func parseAdminList(origin, list string) (addresses []adminAddress, err error) {
	for _, text := range cmdline.SplitList(list) {
		a, err := parseAdminAddress(text)
		if err != nil && strings.Contains(list, "@") { // the value may hold a password, so it is not repeated
			return nil, cmdline.Usagef("%s contains a user name or password: put credentials in --command-config, and %s",
				origin, adminForms)
		}
		if err != nil {
			a = adminAddress{hostPort: text, problem: cmdline.Usagef("%s %q %v: %s", origin, text, err, adminForms)}
		}
		addresses = append(addresses, a)
	}
	if len(addresses) == 0 {
		return nil, cmdline.Usagef("%s is empty: %s", origin, adminForms)
	}
	if !slices.ContainsFunc(addresses, func(a adminAddress) bool { return a.problem == nil }) {
		return nil, addresses[0].problem
	}
	return addresses, nil
}

// parseAdminAddress returns errors that continue a sentence about the address.
func parseAdminAddress(text string) (a adminAddress, err error) {
	isURL := strings.Contains(text, "://")
	if !isURL {
		text = "//" + text
	}
	u, err := url.Parse(text)
	if err != nil {
		return a, fmt.Errorf("is malformed (%w)", errors.Unwrap(err))
	}
	defaultPort, supported := map[string]string{"": "", "http": "80", "https": "443"}[u.Scheme]
	port, portErr := strconv.ParseUint(u.Port(), 10, 16)
	hasPort := u.Port() != "" || isURL && strings.HasSuffix(u.Host, ":")
	switch {
	case !supported:
		return a, fmt.Errorf("has the unsupported scheme %s", u.Scheme)
	case u.Host == "":
		return a, errors.New("has no host")
	case isURL && u.User != nil:
		return a, errors.New("has credentials")
	case !isURL && strings.HasPrefix(u.Path, "//"):
		return a, errors.New("has a malformed scheme")
	case isURL && strings.Trim(u.Path, "/") != "" || strings.ContainsAny(text, "?#"):
		return a, errors.New("has a path, query or fragment")
	case strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "["):
		return a, errors.New("has too many colons (an IPv6 address needs brackets)")
	case hasPort && (portErr != nil || port == 0):
		return a, errors.New("has no port between 1 and 65535")
	case strings.Trim(u.Host, "0123456789") == "":
		return a, errors.New("is a port without a host")
	}
	if !isURL {
		return adminAddress{hostPort: strings.Trim(text, "/")}, nil
	}
	if !hasPort {
		u.Host = net.JoinHostPort(u.Hostname(), defaultPort)
	}
	return adminAddress{scheme: u.Scheme, hostPort: strings.ReplaceAll(u.Host, "%", "%25")}, nil // an IPv6 zone stays escaped
}

// reduceURLs replaces each URL in p.List with its host and port, and remembers its scheme. It may be
// repeated. An http:// URL never turns off the TLS that the client properties ask for.
func (p *AdminPort) reduceURLs(wantsTLS bool) error {
	if p.Brokers != "" {
		return nil
	}
	addresses, err := parseAdminList("--admin", p.List)
	if err != nil {
		return err
	}
	if p.schemes == nil {
		p.schemes = map[string]string{}
	}
	var list []string
	for _, a := range addresses {
		if a.scheme == "http" && wantsTLS {
			return cmdline.Usagef("the admin address http://%[1]s is unencrypted, but security.protocol in the client properties requires TLS: "+
				"use https://%[1]s", a.hostPort)
		}
		if a.scheme != "" {
			p.schemes[a.hostPort] = a.scheme
		}
		list = append(list, a.hostPort)
	}
	p.List = strings.Join(list, ",")
	return nil
}

// AccountFor returns the account to use at one admin address. Without TLS in the client properties, an
// https:// URL trusts the system's certificate authorities.
func (who AdminCaller) AccountFor(admin string) Account {
	if who.TLS == nil && who.schemes[admin] == "https" {
		who.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	return who.Account
}
