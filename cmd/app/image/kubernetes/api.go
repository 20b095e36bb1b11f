package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// AccountDir is where Kubernetes mounts the credentials of a pod's service account.
	AccountDir     = "/var/run/secrets/kubernetes.io/serviceaccount"
	requestTimeout = 30 * time.Second
	// responseBytesMax is enough for a list of several thousand claims. One object has at most 1.5 MiB.
	responseBytesMax = 32 << 20
)

// errNotFound is returned when the object does not exist.
var errNotFound = errors.New("not found")

// API is a client of the Kubernetes API server. A few JSON requests do not justify client-go in the broker's binary.
type API struct {
	server, namespace, tokenFile string
	client                       *http.Client
}

// NewAPI returns a client for the server that the pod's environment names. accountDir is [AccountDir] except in tests.
func NewAPI(accountDir string) (*API, error) {
	namespace, namespaceErr := os.ReadFile(filepath.Join(accountDir, "namespace"))
	authority, authorityErr := os.ReadFile(filepath.Join(accountDir, "ca.crt"))
	if err := cmp.Or(namespaceErr, authorityErr); err != nil {
		return nil, exit.Usage("run this command in a pod of the Helm chart", "read the service account: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority) // without a certificate, every handshake fails
	return &API{
		server:    "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		namespace: string(bytes.TrimSpace(namespace)), tokenFile: filepath.Join(accountDir, "token"),
		client: &http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}},
	}, nil
}

// object has the fields that this package uses. V is []byte for a Secret, and string for a ConfigMap.
type object[V any] struct {
	Metadata metadata     `json:"metadata"`
	Data     map[string]V `json:"data,omitempty"`
}

type metadata struct {
	Name   string            `json:"name,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
	// ResourceVersion makes a patch fail if the object has changed since it was read.
	ResourceVersion string `json:"resourceVersion,omitempty"`
}

// path returns the path of an object in the pod's namespace, or of all objects of the resource if name is empty.
func (a *API) path(resource, name string) string {
	return path.Join("/api/v1/namespaces", a.namespace, resource, name)
}

func (a *API) get(ctx context.Context, path string, result any) error {
	response, err := a.send(ctx, http.MethodGet, path, struct{}{})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(response, result); err != nil {
		return fmt.Errorf("GET %s: %w", path, err)
	}
	return nil
}

// send returns the body of the response. A PATCH is a JSON merge patch, so it keeps all fields that body lacks.
func (a *API) send(ctx context.Context, method, path string, body any) ([]byte, error) {
	request, err := a.newRequest(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(io.LimitReader(response.Body, responseBytesMax))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	case response.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s %s: %w", method, path, errNotFound)
	case response.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		_ = json.Unmarshal(data, &status) // a proxy may respond with other text; the status line then has to do
		return nil, fmt.Errorf("%s %s: %s", method, path, cmp.Or(status.Message, response.Status))
	}
	return data, nil
}

func (a *API) newRequest(ctx context.Context, method, path string, body any) (*http.Request, error) {
	token, err := os.ReadFile(a.tokenFile) // the kubelet replaces it every hour
	if err != nil {
		return nil, err
	}
	var content []byte
	if method != http.MethodGet {
		if content, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, a.server+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+string(bytes.TrimSpace(token)))
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	return request, nil
}
