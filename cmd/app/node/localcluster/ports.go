package localcluster

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/freeport"
)

// ports returns the fields that hold the node's ports.
func ports(s *Spec) []*int {
	if s.TLSPort == 0 {
		return []*int{&s.Port, &s.AdminPort}
	}
	return []*int{&s.Port, &s.TLSPort, &s.AdminPort}
}

// freePorts assigns unused ports to every node.
func freePorts(list []Spec) (err error) {
	for i := range list {
		for _, port := range ports(&list[i]) {
			if *port, err = freeport.Pick(); err != nil {
				return exit.Failed("choose the first port with --port", "%v", err)
			}
		}
	}
	return nil
}

// checkPorts finds port conflicts before any node starts. An existing cluster refuses another --port, so its advice differs.
func checkPorts(list []Spec, exists bool) error {
	otherPorts := "choose other ports with --port (0 picks free ones)"
	if exists {
		otherPorts = "create another cluster with `skiff up --data NEW_DIRECTORY --port 0`; an existing cluster cannot change its ports"
	}
	var taken []string
	for _, s := range list {
		if s.Host != "" {
			continue // no conflicts in a private namespace
		}
		for _, port := range ports(&s) {
			freeport.Reserve(*port) // for a cluster that restarts; a new one has its reservations already
			name := fmt.Sprintf("%s:%d (%s)", loopback, *port, s.Name)
			switch err := freeport.Check(*port); {
			case errors.Is(err, syscall.EADDRINUSE):
				taken = append(taken, name)
			case err != nil:
				return exit.Failed(otherPorts, "%s: %v", name, err)
			}
		}
	}
	if taken == nil {
		return nil
	}
	return exit.Failed("stop the process that uses them, or "+otherPorts, "ports in use: %s; nothing was started", strings.Join(taken, ", "))
}
