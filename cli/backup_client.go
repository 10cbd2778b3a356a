package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

const (
	backupPollInterval = 250 * time.Millisecond
	backupRetryTime    = time.Minute // for an election, or a restart of the node
)

// backupClient sends the requests of one command to /v1/backups.
type backupClient struct {
	cmd      *cobra.Command
	admin    connect.AdminPort
	caller   *connect.AdminCaller // nil before the first request
	reached  bool                 // a node has responded, so the address is correct
	progress *output.StatusLine
	warnings []string // already printed
}

func newBackupClient(cmd *cobra.Command, out *output.Printer) *backupClient {
	c := &backupClient{cmd: cmd, progress: output.NewStatusLine(out.Stderr)}
	c.admin.AddFlags(cmd, "admin ports of nodes, host:port,...")
	return c
}

// do runs an action and prints its warnings. It retries while the cluster is briefly unavailable.
func (c *backupClient) do(action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	ctx := c.cmd.Context()
	if c.caller == nil {
		who, err := c.admin.Prepare(ctx)
		if err != nil {
			return nil, err
		}
		c.caller = &who
	}
	resp, err := c.send(ctx, action, req)
	for began := time.Now(); c.retriable(err) && time.Since(began) < backupRetryTime; {
		if !clock.Sleep(ctx, backupPollInterval) {
			return nil, ctx.Err()
		}
		resp, err = c.send(ctx, action, req)
	}
	if err != nil {
		return nil, err
	}
	c.warn(resp.Warnings)
	return resp, nil
}

// poll is do after a pause.
func (c *backupClient) poll(action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	if !clock.Sleep(c.cmd.Context(), backupPollInterval) {
		return nil, c.cmd.Context().Err()
	}
	return c.do(action, req)
}

// retriable reports whether a request may succeed later. A connection error counts only after a node has
// responded, so that a wrong address fails at once.
func (c *backupClient) retriable(err error) bool {
	_, disconnected := errors.AsType[*url.Error](err)
	return errors.Is(err, backupapi.ErrUnavailable) || disconnected && c.reached
}

func (c *backupClient) send(ctx context.Context, action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, backupapi.Timeout+2*connect.ResponseTimeout)
	defer cancel()
	command := c.cmd.Parent().Name() + " " + c.cmd.Name()
	method, path := http.MethodPost, backupapi.Path+"/"+string(action)
	switch action {
	case backupapi.Progress:
		method, path = http.MethodGet, path+"?topic="+url.QueryEscape(req.Topic)
	case backupapi.List:
		method, path = http.MethodGet, backupapi.Path
	}
	resp := &backupapi.Response{}
	return resp, c.admin.FirstReachable(func(admin string) error {
		return c.caller.Call(ctx, method, command, admin, path, req, func(ok bool, from io.Reader) error {
			c.reached = true
			text, err := io.ReadAll(io.LimitReader(from, 256<<20))
			switch failure := connect.AdminFailure(text); {
			case failure.Is(adminapi.Unavailable):
				return fmt.Errorf("%s: %w: run `barnabas cluster doctor`", command, backupapi.ErrUnavailable)
			case failure.Error != "":
				return errors.New(failure.Error)
			case err == nil && (!ok || json.Unmarshal(text, resp) != nil || !resp.Answers(action)):
				return connect.NotAdmin(command, admin)
			}
			return err
		})
	})
}

// warn prints each warning once.
func (c *backupClient) warn(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(c.warnings, w) {
			c.warnings = append(c.warnings, w)
			c.progress.Println("warning: " + output.Escape(w))
		}
	}
}

// pointFlag is the value of --at.
type pointFlag struct {
	selector *backupapi.Selector
	text     string
}

func addPointFlag(cmd *cobra.Command, s *backupapi.Selector, byDefault string) {
	cmd.Flags().Var(&pointFlag{selector: s}, "at",
		"name of a recovery point, or the last complete one up to a time such as 2026-01-31T12:00:00Z or 2h (default: "+byDefault+")")
}

func (f *pointFlag) String() string { return f.text }
func (f *pointFlag) Type() string   { return "string" }

func (f *pointFlag) Set(text string) error {
	f.text = text
	now := time.Now()
	switch ms, isTime := request.ParseTime(text, now); {
	case text == "":
		return errors.New("expected a time or the name of a recovery point")
	case !isTime:
		*f.selector = backupapi.Selector{Point: text}
	case time.UnixMilli(ms).After(now.Add(time.Minute)): // it would select the newest point, which has the mistake to undo
		return fmt.Errorf("this time is in the future: check its time zone, because it is now %s", now.Format(time.RFC3339))
	default:
		*f.selector = backupapi.Selector{At: time.UnixMilli(ms).UTC()}
	}
	return nil
}
