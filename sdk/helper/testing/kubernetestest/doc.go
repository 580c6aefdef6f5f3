// Package kubernetestest starts a throwaway Kubernetes cluster on loopback for tests,
// much as package httptest does for HTTP. The API server and scheduler are real. The
// nodes are fake and run each pod's command as a local process.
package kubernetestest
