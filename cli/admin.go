package cli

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

	"github.com/barnabas-mq/barnabas/internal/machine"
)

// adminPort holds the flags of commands that call a node's HTTP admin API. Responses are JSON:
// either the result or {"error": ...}.
type adminPort struct {
	list, brokers, config string
	extraTimeout          time.Duration // added to the timeout of get, for an endpoint that takes long
}

const adminAccessHelp = `

Run this command on the node's host or, if the cluster has authentication and an authorizer, from any host with --command-config.`

func (p *adminPort) flag(cmd *cobra.Command, help string) {
	p.flagWithoutBrokers(cmd, help)
	cmd.Flags().StringVarP(&p.brokers, "bootstrap-server", "b", "", "brokers, host:port,...; uses the admin port of the first that responds")
	cmd.MarkFlagsMutuallyExclusive("admin", "bootstrap-server")
}

// flagWithoutBrokers omits --bootstrap-server, for commands that run before the Kafka port opens.
func (p *adminPort) flagWithoutBrokers(cmd *cobra.Command, help string) {
	cmd.Flags().StringVarP(&p.list, "admin", "a", "localhost:8080", help)
	cmd.Flags().StringVar(&p.config, "command-config", "", "Kafka client properties file: security.protocol, ssl.* and the user name and password in sasl.jaas.config")
}

// adminCaller holds the credentials for admin API requests.
type adminCaller struct {
	account
	cluster string // expected cluster ID; "" accepts any
}

// prepare loads the credentials. With -b it also discovers the admin address and sets p.list.
func (p *adminPort) prepare(ctx context.Context) (who adminCaller, err error) {
	if who.account, err = readAccount(p.config); err != nil {
		return who, err
	}
	who.cluster, _ = ctx.Value(expectedCluster{}).(string)
	for _, seed := range splitList(p.brokers) {
		if p.list, who.cluster, err = discoverAdminPort(ctx, brokers{seed, p.config}); err == nil {
			break
		}
	}
	return who, err
}

// discoverAdminPort reads one broker's admin.port with DescribeConfigs. The broker's ID is unknown,
// so the request names all brokers; a broker describes only itself.
func discoverAdminPort(ctx context.Context, one brokers) (admin, cluster string, err error) {
	cl, err := one.client(ctx)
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
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(b.NodeID), ConfigNames: []string{"admin.port"}})
	}
	resp, err := req.RequestWith(ctx, seed)
	if err != nil {
		return "", "", err
	}
	for _, r := range resp.Resources {
		if len(r.Configs) == 1 && r.Configs[0].Value != nil {
			return net.JoinHostPort((&url.URL{Host: one.list}).Hostname(), *r.Configs[0].Value), all.ClusterID, nil
		}
	}
	return "", "", fmt.Errorf("cannot discover the admin port of %s, which requires the DescribeConfigs permission on the cluster: specify it with --admin host:8080", one.list)
}

// firstReachable calls send for each address until one accepts the connection. Any other error is
// final, because the request may have taken effect.
func (p *adminPort) firstReachable(send func(admin string) error) error {
	err := usagef("--admin is empty")
	for _, admin := range splitList(p.list) {
		if err = send(admin); !isDialError(err) {
			break
		}
	}
	return err
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// post sends a POST request to the first reachable node. command prefixes error messages.
func (p *adminPort) post(ctx context.Context, command, path string, body, answer any) error {
	who, err := p.prepare(ctx)
	if err != nil {
		return err
	}
	return p.firstReachable(func(admin string) error {
		return who.askAdmin(ctx, 30*time.Second, http.MethodPost, command, admin, path, body, answer)
	})
}

// get sends a GET request to each node in turn until one succeeds.
func (p *adminPort) get(ctx context.Context, command, path string, answer any) error {
	who, err := p.prepare(ctx)
	if err != nil {
		return err
	}
	all := splitList(p.list)
	if len(all) == 0 {
		return usagef("--admin is empty")
	}
	for i, admin := range all {
		limit := responseTimeout
		if i == len(all)-1 {
			limit = 10 * time.Second
		}
		if err = who.askAdmin(ctx, limit+p.extraTimeout, http.MethodGet, command, admin, path, nil, answer); err == nil || ctx.Err() != nil {
			return err
		}
	}
	if len(all) == 1 && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: try another node with --admin, which accepts a list (host:port,...)", err)
	}
	return err
}

// askAdmin sends a request to one node and decodes the JSON response into answer.
func (who adminCaller) askAdmin(ctx context.Context, limit time.Duration, method, command, admin, path string, body, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return who.callAdmin(ctx, method, command, admin, path, body, func(ok bool, from io.Reader) error {
		text, err := io.ReadAll(io.LimitReader(from, 4<<20))
		if err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
		if why := adminErrorMessage(text); why != "" {
			return fmt.Errorf("%s: request rejected: %s", command, why)
		}
		if !ok || json.Unmarshal(text, answer) != nil {
			return notAdmin(command, admin)
		}
		return nil
	})
}

// adminErrorMessage returns the "error" field of a response body, or "" if there is none.
func adminErrorMessage(text []byte) string {
	var answer struct {
		Error string `json:"error"`
	}
	_ = json.Unmarshal(text, &answer) // callers report a malformed body
	return answer.Error
}

// callAdmin sends a request to one node and passes the response body to read, with ok set if the
// status is 200.
func (who adminCaller) callAdmin(ctx context.Context, method, command, admin, path string, body any, read func(ok bool, from io.Reader) error) error {
	scheme := "http://"
	if who.tls != nil {
		scheme = "https://"
	}
	payload, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, scheme+admin+path, bytes.NewReader(payload))
	if err != nil {
		return usagef("--admin %q is not host:port", admin)
	}
	if who.cluster != "" {
		req.Header.Set("Barnabas-Cluster", who.cluster)
	}
	if who.login != nil && who.user == "" {
		return usagef("--command-config: the admin port requires a user name and password, or a client certificate")
	}
	if who.user != "" {
		if who.tls == nil && who.mechanism != "PLAIN" && !isLoopback(req.URL.Hostname()) {
			return usagef("--command-config: the password would be sent to %s in plain text: use SASL_SSL, or sasl.mechanism=PLAIN on a trusted network", admin)
		}
		req.SetBasicAuth(who.user, who.password)
	}
	dial := machine.Dialer(networkOf(ctx), 15*time.Second, nil) // below post's timeout, so that a dead host is skipped
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: who.tls, DialContext: dial}}
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	defer resp.Body.Close()
	return read(resp.StatusCode == http.StatusOK, resp.Body)
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

var errNotAdmin = errors.New("sent an unexpected response: is it the admin port?")

func notAdmin(command, admin string) error {
	return fmt.Errorf("%s: %s %w", command, admin, errNotAdmin)
}
