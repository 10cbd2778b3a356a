package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/terminal"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
)

// print writes the report of a step that succeeded, and otherwise returns its error.
func (s *migrateStep) print(report fmt.Stringer, err error) error {
	if s.progress.clear(); err != nil {
		return err
	}
	if s.Flag("output").Value.String() == "json" {
		encoder := json.NewEncoder(s.OutOrStdout())
		encoder.SetIndent("", "  ")
		return encoder.Encode(report)
	}
	_, err = fmt.Fprint(s.OutOrStdout(), report)
	return err
}

func (s *migrateStep) confirm(question string) error {
	if s.yes {
		return nil
	}
	fmt.Fprintln(s.ErrOrStderr(), question)
	if !terminal.Is(s.InOrStdin()) {
		return errors.New("nothing was changed: pass --yes to confirm")
	}
	fmt.Fprint(s.ErrOrStderr(), "Type yes to continue: ")
	reply := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(s.InOrStdin()).ReadString('\n')
		reply <- strings.TrimSpace(line)
	}()
	select {
	case <-s.Context().Done():
		return s.Context().Err()
	case line := <-reply:
		if line != "yes" {
			return errors.New("nothing was changed")
		}
		return nil
	}
}

// migrateProgress overwrites one line on a terminal, and prints a line every ten seconds elsewhere.
type migrateProgress struct {
	out   io.Writer
	next  time.Time
	drawn bool
}

func (p *migrateProgress) attach(h *migrate.Host, out io.Writer) {
	p.out, p.next = out, time.Now().Add(2*time.Second)
	h.Progress = p.update
	h.Waiting = migrate.Throttle(30*time.Second, func(reason string) {
		p.clear()
		fmt.Fprintln(out, reason)
	})
}

func (p *migrateProgress) update(step string, done, total int64) {
	now := time.Now()
	if now.Before(p.next) {
		return
	}
	p.clear()
	fmt.Fprintf(p.out, "%s: %d%% (%s of %s)",
		step, 100*min(done, total)/max(total, 1), migrate.FormatBytes(done), migrate.FormatBytes(total))
	if p.drawn, p.next = terminal.Is(p.out), now.Add(200*time.Millisecond); !p.drawn {
		fmt.Fprintln(p.out)
		p.next = now.Add(10 * time.Second)
	}
}

func (p *migrateProgress) clear() {
	if p.drawn {
		terminal.EraseLine(p.out)
		p.drawn = false
	}
}
