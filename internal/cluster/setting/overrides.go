package setting

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// ParseConnectionOverride reads one item of max.connections.per.ip.overrides.
func ParseConnectionOverride(item string) (host string, most int, err error) {
	i := strings.LastIndexByte(item, ':') // IPv6 addresses contain colons too
	n, err := strconv.ParseInt(strings.TrimSpace(item[i+1:]), 10, 32)
	host = strings.Trim(item[:max(i, 0)], "[] ")
	if err != nil || n < 0 || host == "" {
		return "", 0, fmt.Errorf("%q is not host:number", item)
	}
	return host, int(n), nil
}

// ParseConnectionOverrides parses a comma-separated list of overrides. It accepts only IP addresses, so it
// needs no DNS lookup.
func ParseConnectionOverrides(list string) (map[netip.Addr]int, error) {
	ips := map[netip.Addr]int{}
	for item := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		host, most, err := ParseConnectionOverride(item)
		if err != nil {
			return nil, err
		}
		ip, err := netip.ParseAddr(host)
		if err != nil {
			return nil, fmt.Errorf("%q is not an IP address: host names are allowed only in the configuration file", host)
		}
		ips[ip.Unmap()] = most
	}
	return ips, nil
}
