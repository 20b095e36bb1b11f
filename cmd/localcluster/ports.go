package localcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/skiffmq/skiff/cmd/config"
)

// --port 0 picks ports below the ephemeral range. An outgoing connection could occupy an ephemeral port while a node is
// down, and the node could then not restart.
const (
	freePortMin     = 15_000
	freePortTries   = 1_000
	freePortDefault = 32_000
)

// reservations keeps the sockets of reservePort open until the process exits.
var reservations struct {
	sync.Mutex
	sockets []net.PacketConn
}

// reservePort keeps other local clusters from picking a TCP port, and reports whether none of them has reserved it. A
// node's port looks unused until the node starts, and while it is down. So the UDP port with the same number serves as
// a lock between processes.
func reservePort(address string) bool {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return !errors.Is(err, syscall.EADDRINUSE) // a sandbox may forbid UDP
	}
	reservations.Lock()
	defer reservations.Unlock()
	reservations.sockets = append(reservations.sockets, socket)
	return true
}

// freePorts assigns unused ports to every node.
func freePorts(list []Spec) error {
	var held []net.Listener
	defer func() {
		for _, l := range held {
			l.Close()
		}
	}()
	most := ephemeralPortMin()
	pick := func() (int, error) {
		for range freePortTries {
			port := freePortMin + rand.IntN(most-freePortMin)
			address := net.JoinHostPort(loopback, strconv.Itoa(port))
			if !reservePort(address) {
				continue
			}
			l, err := net.Listen("tcp", address)
			if err == nil {
				held = append(held, l)
				return port, nil
			}
		}
		return 0, config.Failed("choose the first port with --port", "no free port found from %d to %d", freePortMin, most)
	}
	for i := range list {
		var err error
		if list[i].Port, err = pick(); err != nil {
			return err
		}
		if list[i].AdminPort, err = pick(); err != nil {
			return err
		}
		if list[i].TLSPort == 0 {
			continue
		}
		if list[i].TLSPort, err = pick(); err != nil {
			return err
		}
	}
	return nil
}

// FreeAddress returns a loopback address whose port is unused and below the ephemeral range.
func FreeAddress() (string, error) {
	list := make([]Spec, 1)
	err := freePorts(list)
	return list[0].Address(), err
}

// ephemeralPortMin returns the lowest port that the kernel uses for outgoing connections.
func ephemeralPortMin() int {
	data, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if err != nil {
		return freePortDefault
	}
	fields := strings.Fields(string(data))
	if len(fields) != 2 {
		return freePortDefault
	}
	least, err := strconv.Atoi(fields[0])
	if err != nil || least < freePortMin+1_000 || least > 65_535 {
		return freePortDefault
	}
	return least
}

// checkPorts briefly binds every port of the cluster, to find conflicts before any node starts.
func checkPorts(list []Spec) error {
	var taken []string
	for _, s := range list {
		if s.Host != "" {
			continue // no conflicts in a private namespace
		}
		for _, address := range append(s.listeners(), s.Admin()) {
			reservePort(address) // for a cluster that restarts; a new one has its reservations already
			l, err := net.Listen("tcp", address)
			switch {
			case errors.Is(err, syscall.EADDRINUSE):
				taken = append(taken, fmt.Sprintf("%s (%s)", address, s.Name))
			case err != nil:
				return config.Failed("choose other ports with --port", "%s (%s): %v", address, s.Name, err)
			default:
				if err := l.Close(); err != nil {
					return config.Failed("", "%s: %v", address, err)
				}
			}
		}
	}
	if taken == nil {
		return nil
	}
	return config.Failed("stop the process that uses them, or choose other ports with --port (0 picks free ones)", "ports in use: %s; nothing was started", strings.Join(taken, ", "))
}
