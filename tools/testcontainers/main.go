// Command testcontainers starts an image with the Kafka module of Testcontainers for Go, and runs a
// shell command with the broker's address in $BROKERS. integration/test/packaging runs it in its virtual
// machine. It is a separate module, so that barnabas does not depend on Docker's libraries.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/exec"
	"strings"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: testcontainers IMAGE CLUSTER_ID COMMAND")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, image, clusterID, command string) (err error) {
	container, err := kafka.Run(ctx, image, kafka.WithClusterID(clusterID))
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", command)
	cmd.Env = append(os.Environ(), "BROKERS="+strings.Join(brokers, ","))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}
