package cli

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/zkimport"
)

// ZooKeeperServers describes how to reach the ensemble of a connection string. configFile holds
// client properties, and settings overrides them. authFile holds addauth credentials. Both files are
// optional.
func ZooKeeperServers(connectString, configFile, authFile string, settings map[string]string) (s zkimport.Servers, err error) {
	var environ []string
	for key, value := range settings {
		environ = append(environ, connect.VariablePrefix+key+"="+value)
	}
	who, err := connect.ReadAccountWith(configFile, environ)
	if err != nil {
		return s, usagef("ZooKeeper client settings: %s", strings.TrimPrefix(err.Error(), "--command-config: "))
	}
	s.Addrs, s.Chroot = connect.SplitServers(connectString)
	for i, addr := range s.Addrs {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			s.Addrs[i] = net.JoinHostPort(strings.Trim(addr, "[]"), "2181")
		}
	}
	s.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return who.DialZooKeeper(ctx, func(error) {})("tcp", addr, 10*time.Second)
	}
	s.Auth, err = readAuth(authFile)
	return s, err
}
