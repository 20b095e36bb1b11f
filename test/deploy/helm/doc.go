// Package helm checks what the Helm chart renders, with a pinned helm and without a Kubernetes cluster.
package helm
