package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// serviceAccountDir holds a pod's credentials for the Kubernetes API.
const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// nodeLabelCommand is the Helm chart's init container, which finds the value of broker.rack. The
// downward API does not expose a node's labels, and the image has no other HTTP client.
func nodeLabelCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "kubernetes-node-label NODE LABEL FILE",
		Short:  "Write a label of a Kubernetes node to a file",
		Hidden: true,
		Args:   cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			node, label, file := args[0], args[1], args[2]
			host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
			if host == "" || port == "" {
				return errors.New("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set: run this command in a pod")
			}
			value, err := nodeLabel(cmd.Context(), net.JoinHostPort(host, port), serviceAccountDir, node, label)
			if err != nil {
				return fmt.Errorf("read the label %s of node %s: %w", label, node, err)
			}
			return os.WriteFile(file, []byte(value), 0o644)
		},
	}
}

// nodeLabel gets a label from the API server at address. The kubelet retries a failed init container.
func nodeLabel(ctx context.Context, address, credentialsDir, node, label string) (string, error) {
	token, tokenErr := os.ReadFile(filepath.Join(credentialsDir, "token"))
	authority, authorityErr := os.ReadFile(filepath.Join(credentialsDir, "ca.crt"))
	if err := errors.Join(tokenErr, authorityErr); err != nil {
		return "", err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authority) {
		return "", fmt.Errorf("ca.crt in %s contains no certificate", credentialsDir)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/api/v1/nodes/"+url.PathEscape(node), nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	client := http.Client{
		Timeout:   30 * time.Second,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("the Kubernetes API returned %s: check that the pod's service account may get nodes", response.Status)
	}
	var object struct {
		Metadata struct{ Labels map[string]string }
	}
	if err := json.NewDecoder(response.Body).Decode(&object); err != nil {
		return "", err
	}
	value := object.Metadata.Labels[label]
	if value == "" {
		return "", errors.New("the node has no such label: add it, or change the chart's rack.nodeLabel")
	}
	return value, nil
}
