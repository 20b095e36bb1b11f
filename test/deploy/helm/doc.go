// Package helm checks what the Helm chart renders, with a pinned helm and without a Kubernetes cluster. It runs
// the command of the Job skiff-apply against a local cluster.
package helm
