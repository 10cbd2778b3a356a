// Command gates marks the tests of the release check in the test index. Run it from the repository's root.
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/gates"
)

func main() {
	err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "gates:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if !slices.Equal(args, []string{"promises"}) {
		return errors.New("usage: go run ./tools/gates promises")
	}
	g, err := gates.Load(os.DirFS("."))
	if err != nil {
		return err
	}
	page, err := os.ReadFile(gates.PromisesFile)
	if err != nil {
		return err
	}
	return os.WriteFile(gates.PromisesFile, []byte(g.MarkPromises(string(page))), 0o644)
}
