// Package monitoring tests the dashboard and the alerts of docs/operate with Prometheus, promtool and a real cluster.
//
// The source of the dashboard is in dashboard_test.go, so that Grafana's SDK is not part of any binary. `make generate`
// writes docs/operate/dashboard.json from it.
package monitoring
