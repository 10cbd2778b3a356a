// Command oldkernel runs a command without the system calls that are newer than Linux 3.10.
package main

import (
	"fmt"
	"os"

	"github.com/barnabas-mq/barnabas/internal/testtool/oldkernel"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: oldkernel COMMAND [ARGUMENT...]")
	} else {
		fmt.Fprintln(os.Stderr, "oldkernel:", oldkernel.Exec(os.Args[1:]))
	}
	os.Exit(2)
}
