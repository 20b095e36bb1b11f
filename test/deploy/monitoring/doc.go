// Package monitoring tests the dashboard and the alerts of the Helm chart with Prometheus, promtool and a real cluster.
//
// The source of the dashboard is in dashboard_test.go, so that Grafana's SDK is not part of any binary. `make generate`
// writes packaging/helm/skiff/files/dashboard.json from it.
package monitoring
