//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package failover

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// javaCopier is a copier that uses the clients of Apache Kafka 4.4.
var javaCopier = consumers.Client{Name: "Java copier", Command: func(t *testing.T, j consumers.JoinConfig) *exec.Cmd {
	return testtool.JavaCommand(context.Background(), t, testtool.Kafka44, filepath.Join("..", "..", "rig", "java44", "Copier.java"), j.Bootstrap, j.Group, j.Topic, j.Topic+copySuffix,
		j.Name, fmt.Sprint(j.Session.Milliseconds()), fmt.Sprint(copierTimeout.Milliseconds()))
}}

func TestJavaCopierUnderFaults(t *testing.T) {
	t.Parallel()
	copyUnderFaults(t, javaCopier)
}
