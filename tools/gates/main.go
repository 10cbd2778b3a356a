// Command gates runs the tests of CI and the parts of the release check, as .ci/release-only.txt
// divides them. The Makefile calls it from the repository's root.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/gates"
)

const usage = `usage: go run ./tools/gates COMMAND
  ci [PACKAGE...]          run the tests of CI
  listed PACKAGE           run the tests of a package that CI leaves out
  release-check [PART...]  run the parts that have not yet passed with their current inputs
  release-report           print the recorded results of this tree
  tagged TAG               print the packages whose tests need a build tag
  promises                 update the gates in ` + gates.PromisesFile

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "gates:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New(usage)
	}
	g, err := gates.Load(os.DirFS("."))
	if err != nil {
		return err
	}
	switch command, args := args[0], args[1:]; {
	case command == "ci":
		commands, err := ciCommands(g, args)
		if err != nil {
			return err
		}
		return runAll(ctx, commands)
	case command == "listed" && len(args) == 1:
		command, err := listedCommand(g, args[0])
		if err != nil {
			return err
		}
		return runAll(ctx, [][]string{command})
	case command == "release-check" || command == "release-report" && len(args) == 0:
		c, err := newReleaseCheck(".", partsOf(g), os.Stdout)
		if err != nil {
			return err
		}
		if command == "release-check" {
			err = c.run(ctx, args)
		}
		return errors.Join(err, c.report())
	case command == "tagged" && len(args) == 1:
		return printTagged(g, args[0])
	case command == "promises" && len(args) == 0:
		page, err := os.ReadFile(gates.PromisesFile)
		if err != nil {
			return err
		}
		return os.WriteFile(gates.PromisesFile, []byte(g.MarkPromises(string(page))), 0o644)
	}
	return errors.New(usage)
}

func printTagged(g *gates.Gates, tag string) error {
	var packages []string
	for _, t := range g.Tests {
		if t.NeedsTag(tag) && !slices.Contains(packages, "./"+t.Package) {
			packages = append(packages, "./"+t.Package)
		}
	}
	if len(packages) == 0 {
		return fmt.Errorf("no test needs the build tag %s", tag)
	}
	_, err := fmt.Println(strings.Join(packages, " "))
	return err
}
