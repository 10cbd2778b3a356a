package main

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestBuildThatRefusesToStart(t *testing.T) {
	bin, err := exec.LookPath("false")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = startBarnabas(ctx, bin, t.TempDir(), testtool.FreePorts(t, 13))
	if err == nil || !strings.Contains(err.Error(), "exit status 1") {
		t.Errorf("the error lacks the exit status: %v", err)
	}
}
