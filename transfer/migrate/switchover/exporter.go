package switchover

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// StepExport has its state in memory, so one process runs it from CatchingUp until the decision. It exchanges
// three JSON values with the agent, and exits when its standard input closes:
//
//  1. It writes an empty object when it has caught up with the logs, and keeps following them.
//  2. It reads a Pause, and waits for the node's lock.
//  3. It writes an Export, and keeps serving its logs to the other hosts.

// Pause tells the exporter that the node is being stopped.
type Pause struct {
	Attempt string
	Members []id.BrokerID // all nodes that take part
}

// Export is the durable result of StepExport.
type Export struct {
	Report   json.RawMessage // for the operator
	Snapshot zkdata.Snapshot
}

// exporter is the agent's end of that process.
type exporter struct {
	input  io.Writer
	values chan json.RawMessage // closed when the process has exited
	err    error                // why it has exited; set before values is closed
	kill   context.CancelFunc
}

// exporterValues is how many values the process writes, in steps 1 and 3 above.
const exporterValues = 2

func (h *host) startExporter() (*exporter, error) {
	ctx, kill := context.WithCancel(context.Background())
	cmd := h.command(ctx, h.subcommand(), "--step", StepExport)
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	messages, messagesErr := cmd.StderrPipe()
	err := errors.Join(inputErr, outputErr, messagesErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		kill()
		return nil, err
	}
	e := &exporter{input: input, values: make(chan json.RawMessage, exporterValues), kill: kill}
	var readers sync.WaitGroup
	readers.Go(func() { e.readValues(output) })
	go func() {
		defer close(e.values)
		last := h.copyToLog(messages)
		readers.Wait()
		e.err = h.stepError(StepExport, errors.Join(errExited, process.AwaitChild(cmd.Process.Pid)), last)
	}()
	return e, nil
}

var errExited = errors.New("it has exited")

func (e *exporter) readValues(output io.Reader) {
	decoder := json.NewDecoder(output)
	for range cap(e.values) {
		var value json.RawMessage
		err := decoder.Decode(&value)
		if err != nil { // the process's last message has the cause
			return
		}
		e.values <- value
	}
}

// copyToLog logs the exporter's messages until it exits, and returns the last line.
func (h *host) copyToLog(messages io.Reader) (last string) {
	for lines := bufio.NewReader(messages); ; {
		line, err := lines.ReadString('\n')
		if line != "" {
			h.log.Print(line)
			last = line
		}
		if err != nil {
			return last
		}
	}
}

// receive waits for the next value.
func (e *exporter) receive(ctx context.Context, value any) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case data, running := <-e.values:
		if !running {
			return e.err
		}
		return json.Unmarshal(data, value)
	}
}

func (e *exporter) send(p Pause) error { return json.NewEncoder(e.input).Encode(p) }

// stopExporter returns when the process has released its locks.
func (h *host) stopExporter() {
	if h.exporter == nil {
		return
	}
	h.exporter.kill()
	for range h.exporter.values { // until the channel is closed
	}
	h.exporter = nil
}
