package connect

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
)

// AdminPort holds the flags of commands that call a node's HTTP admin API. Responses are JSON:
// either the result or {"error": ...}.
type AdminPort struct {
	List, Brokers, Config string
	ExtraTimeout          time.Duration // added to the timeout of Get, for an endpoint that takes long
	Responder             string        // the address that the last Get tried last

	schemes map[string]string // by host:port, for the addresses that List gave as URLs
}

// AddFlags adds --admin, with the given help, --bootstrap-server and --command-config.
func (p *AdminPort) AddFlags(cmd *cobra.Command, help string) {
	p.AddFlagsWithoutBrokers(cmd, help)
	cmd.Flags().StringVarP(&p.Brokers, "bootstrap-server", "b", "",
		"brokers, host:port,...; uses the admin port of the first that responds")
	cmd.MarkFlagsMutuallyExclusive("admin", "bootstrap-server")
}

// AddFlagsWithoutBrokers omits --bootstrap-server, for commands that run before the Kafka port opens.
func (p *AdminPort) AddFlagsWithoutBrokers(cmd *cobra.Command, help string) {
	cmd.Flags().StringVarP(&p.List, "admin", "a", "localhost:8080", help+"; accepts http:// and https:// URLs")
	cmd.Flags().StringVar(&p.Config, "command-config", "",
		"Kafka client properties file: security.protocol, ssl.* and the user name and password in sasl.jaas.config")
}

// AdminCaller holds the credentials for admin API requests.
type AdminCaller struct {
	Account
	cluster string            // expected cluster ID; "" accepts any
	schemes map[string]string // see AdminPort
}

// Prepare loads the credentials. It reduces the URLs in p.List to host:port or, with -b, discovers the
// admin address and sets p.List.
func (p *AdminPort) Prepare(ctx context.Context) (who AdminCaller, err error) {
	if who.Account, err = ReadAccount(p.Config); err != nil {
		return who, err
	}
	err = p.reduceURLs(who.TLS != nil)
	if err != nil {
		return who, err
	}
	who.schemes = p.schemes
	who.cluster, _ = ctx.Value(expectedCluster{}).(string)
	for _, seed := range cmdline.SplitList(p.Brokers) {
		if p.List, who.cluster, err = discoverAdminPort(ctx, Brokers{seed, p.Config}); err == nil {
			break
		}
	}
	return who, err
}

// discoverAdminPort reads one broker's admin.port with DescribeConfigs. The broker's ID is unknown,
// so the request names all brokers; a broker describes only itself.
func discoverAdminPort(ctx context.Context, one Brokers) (admin, cluster string, err error) {
	cl, err := one.Client(ctx)
	if err != nil {
		return "", "", err
	}
	defer cl.Close()
	seed := cl.SeedBrokers()[0]
	describe := kmsg.NewPtrDescribeClusterRequest()
	describe.IncludeFencedBrokers = true
	all, err := describe.RequestWith(ctx, seed)
	if err != nil {
		return "", "", err
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, b := range all.Brokers {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: fmt.Sprint(b.NodeID),
			ConfigNames:  []string{"admin.port"},
		})
	}
	resp, err := req.RequestWith(ctx, seed)
	if err != nil {
		return "", "", err
	}
	for _, r := range resp.Resources {
		if len(r.Configs) == 1 && r.Configs[0].Value != nil {
			return net.JoinHostPort((&url.URL{Host: one.List}).Hostname(), *r.Configs[0].Value), all.ClusterID, nil
		}
	}
	return "", "", fmt.Errorf("cannot discover the admin port of %s, which requires the DescribeConfigs permission on the cluster: "+
		"specify it with --admin host:8080", one.List)
}

// FirstReachable calls send for each address until one accepts the connection. Any other error is
// final, because the request may have taken effect.
func (p *AdminPort) FirstReachable(send func(admin string) error) error {
	err := cmdline.Usagef("--admin is empty")
	for _, admin := range cmdline.SplitList(p.List) {
		if err = send(admin); !IsDialError(err) {
			break
		}
	}
	return err
}

// IsDialError reports whether a connection could not be opened, so that nothing was sent.
func IsDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// Post sends a POST request to the first reachable node. command prefixes error messages.
func (p *AdminPort) Post(ctx context.Context, command, path string, body, answer any) error {
	who, err := p.Prepare(ctx)
	if err != nil {
		return err
	}
	return p.FirstReachable(func(admin string) error {
		return who.Ask(ctx, 30*time.Second, http.MethodPost, command, admin, path, body, answer)
	})
}

// Get sends a GET request to each node in turn until one succeeds.
func (p *AdminPort) Get(ctx context.Context, command, path string, answer any) error {
	who, err := p.Prepare(ctx)
	if err != nil {
		return err
	}
	all := cmdline.SplitList(p.List)
	if len(all) == 0 {
		return cmdline.Usagef("--admin is empty")
	}
	for i, admin := range all {
		p.Responder = admin
		limit := ResponseTimeout
		if i == len(all)-1 {
			limit = 10 * time.Second
		}
		if err = who.Ask(ctx, limit+p.ExtraTimeout, http.MethodGet, command, admin, path, nil, answer); err == nil || ctx.Err() != nil {
			return err
		}
	}
	if len(all) == 1 && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: try another node with --admin, which accepts a list (host:port,...)", err)
	}
	return err
}

// Ask sends a request to one node and decodes the JSON response into answer.
func (who AdminCaller) Ask(ctx context.Context, limit time.Duration, method, command, admin, path string, body, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return who.Call(ctx, method, command, admin, path, body, func(ok bool, from io.Reader) error {
		text, err := io.ReadAll(io.LimitReader(from, 4<<20))
		if err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
		if failure := AdminFailure(text); failure.Error != "" {
			return fmt.Errorf("%s: %w", command, &RejectedError{failure})
		}
		if !ok || json.Unmarshal(text, answer) != nil {
			return NotAdmin(command, admin)
		}
		return nil
	})
}

// RejectedError is a failure that a node has reported.
type RejectedError struct{ Failure adminapi.Failure }

func (e *RejectedError) Error() string { return "request rejected: " + e.Failure.Error }

// AdminFailure returns the failure in a response body. Its Error is "" if there is none.
func AdminFailure(text []byte) (failure adminapi.Failure) {
	_ = json.Unmarshal(text, &failure) // callers report a malformed body
	return failure
}

// Call sends a request to one node and passes the response body to read, with ok set if the
// status is 200.
func (who AdminCaller) Call(ctx context.Context, method, command, admin, path string, body any, read func(ok bool, from io.Reader) error) error {
	who.Account = who.AccountFor(admin)
	scheme := "http://"
	if who.TLS != nil {
		scheme = "https://"
	}
	payload, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, scheme+admin+path, bytes.NewReader(payload))
	if err != nil {
		return cmdline.Usagef("--admin %q is not host:port", admin)
	}
	if who.cluster != "" {
		req.Header.Set("Barnabas-Cluster", who.cluster)
	}
	if who.login != nil && who.user == "" {
		return cmdline.Usagef("--command-config: the admin port requires a user name and password, or a client certificate")
	}
	if who.user != "" {
		if !who.MaySendSecretsTo(req.URL.Hostname()) {
			return cmdline.Usagef("--command-config: the password would be sent to %s in plain text: "+
				"use SASL_SSL, or sasl.mechanism=PLAIN on a trusted network, "+
				"or run the command on that node with --admin localhost:%s",
				admin, req.URL.Port())
		}
		req.SetBasicAuth(who.user, who.password)
	}
	dial := machine.Dialer(NetworkOf(ctx), 15*time.Second, nil) // below Post's timeout, so that a dead host is skipped
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: tlsFor(req.URL.Hostname(), who.TLS, machineNames),
		DialContext:     dial,
	}}
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	defer resp.Body.Close()
	return read(resp.StatusCode == http.StatusOK, resp.Body)
}

// IsLoopback reports whether host is localhost or a loopback address.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// ErrNotAdmin marks a response that does not come from the admin API.
var ErrNotAdmin = errors.New("sent an unexpected response: is it the admin port?")

// NotAdmin returns ErrNotAdmin for a command and the address that responded.
func NotAdmin(command, admin string) error {
	return fmt.Errorf("%s: %s %w", command, admin, ErrNotAdmin)
}
