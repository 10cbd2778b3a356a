package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
)

// ClientLister reads a --command-config file, which may be "", and returns a function that lists a cluster's
// clients. That asks all admin ports at once, and returns the first list, or else the most telling error.
func ClientLister(config string) (func(ctx context.Context, clusterID string, adminPorts []string) (*topicuse.Clients, error), error) {
	account, err := connect.ReadAccount(config)
	if err != nil && config != "" {
		return nil, err
	} else if err != nil { // the user did not ask for these credentials, so only the listing fails
		return func(context.Context, string, []string) (*topicuse.Clients, error) {
			return nil, fmt.Errorf("the %s variables are not usable without %w", connect.VariablePrefix, err)
		}, nil
	}
	return func(ctx context.Context, clusterID string, adminPorts []string) (*topicuse.Clients, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		type response struct {
			clients topicuse.Clients
			err     error
		}
		responses := make(chan *response, len(adminPorts))
		for _, admin := range adminPorts {
			go func() {
				r := &response{}
				r.err = getLarge(ctx, connect.CallerOf(account, clusterID), "cluster clients", admin, "/v1/clients", &r.clients)
				responses <- r
			}()
		}
		failure, isRejection := errors.New("no node has an admin port"), false
		for range adminPorts {
			r := <-responses
			switch {
			case r.err == nil:
				return &r.clients, nil
			case errors.Is(r.err, errRejected):
				failure, isRejection = r.err, true
			case isRejection:
			case connect.IsDialError(r.err):
				failure = fmt.Errorf("the nodes are down or unreachable (%w)", r.err)
			default:
				failure = r.err
			}
		}
		return nil, failure
	}, nil
}
