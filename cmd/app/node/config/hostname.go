package config

import (
	"os"
	"slices"
	"strings"
)

// defaultHostname returns the name under which other machines reach this one. Kubernetes resolves only the full name
// of a pod, POD.SERVICE.NAMESPACE.svc.DOMAIN.
func defaultHostname() (string, error) {
	name, err := os.Hostname()
	if err != nil || os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return name, err
	}
	hosts, _ := os.ReadFile("/etc/hosts") // without the file the short name stays, and the process warns of it
	return podName(string(hosts), name), nil
}

// podName returns the full name from the line "ADDRESS FULL SHORT", which the kubelet writes for a pod with a subdomain.
// Without that line it returns short.
func podName(hosts, short string) string {
	for line := range strings.Lines(hosts) {
		if f := strings.Fields(line); len(f) > 2 && strings.HasPrefix(f[1], short+".") && strings.Contains(f[1], ".svc.") && slices.Contains(f[2:], short) {
			return f[1]
		}
	}
	return short
}
