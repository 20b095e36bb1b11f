package config

import "testing"

func TestPodAdvertisesItsFullName(t *testing.T) {
	for hosts, want := range map[string]string{
		"127.0.0.1\tlocalhost\n10.0.0.7\tk-1.k.ns.svc.cluster.local\tk-1\n": "k-1.k.ns.svc.cluster.local",
		"10.0.0.7\tk-1\n": "k-1",
		"10.0.0.7\tk-10.k.ns.svc.cluster.local\tk-10\n": "k-1",
		"127.0.1.1\tk-1.localdomain\tk-1\n":             "k-1",
	} {
		if got := podName(hosts, "k-1"); got != want {
			t.Errorf("%q: got %s, want %s", hosts, got, want)
		}
	}
}
