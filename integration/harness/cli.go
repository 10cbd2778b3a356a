package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/cli"
	"github.com/barnabas-mq/barnabas/internal/machine"
)

// CLI runs a subcommand of barnabas in this process, against any cluster. It returns the standard
// output and standard error together. As from the binary, they end with the error.
func CLI(ctx context.Context, input string, args ...string) (string, error) {
	m := machine.Local()
	m.Network = operator{}
	var out lockedBuffer
	err := cli.Run(ctx, m, args, strings.NewReader(input), &out, &out)
	if err != nil {
		fmt.Fprintln(&out, "barnabas:", err)
	}
	return out.String(), err
}

// operator is the network of a subcommand.
type operator struct{}

func (operator) Listen(addr string) (net.Listener, error) {
	return nil, fmt.Errorf("%w: a subcommand in a test cannot listen on %s", errors.ErrUnsupported, addr)
}

func (operator) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return Dial(ctx, "tcp", addr)
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
