// Package kubernetes tests the Helm chart on a real kubelet.
//
// The tests run inside the cluster that cluster.sh starts, and skip anywhere else: see `make long SUITE=kubernetes`.
package kubernetes
