//go:build unix

package kubernetestest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// api is a client for the API server.
type api struct {
	url    string
	client *http.Client
}

func newAPI(url string, certificate []byte) (*api, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(certificate) {
		return nil, errors.New("the API server has no certificate yet")
	}

	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}
	return &api{url: url, client: &http.Client{Transport: transport}}, nil
}

// apiError is an error response from the API server.
type apiError struct {
	status int
	text   string
}

func (e apiError) Error() string { return fmt.Sprintf("status %d: %s", e.status, e.text) }

func isStatus(err error, status int) bool {
	e, ok := errors.AsType[apiError](err)
	return ok && e.status == status
}

// open sends a request and returns the response body.
func (a *api) open(ctx context.Context, method, path string, body any) (io.ReadCloser, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}

	r, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}

	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}

	response, err := a.client.Do(r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusBadRequest {
		text, err := io.ReadAll(response.Body)
		return nil, errors.Join(apiError{status: response.StatusCode, text: string(text)}, err, response.Body.Close())
	}
	return response.Body, nil
}

// call sends a request and decodes the response into result, if it is not nil.
func (a *api) call(ctx context.Context, method, path string, body, result any) error {
	response, err := a.open(ctx, method, path, body)
	if err != nil {
		return err
	}

	text, err := io.ReadAll(response)
	err = errors.Join(err, response.Close())
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}
