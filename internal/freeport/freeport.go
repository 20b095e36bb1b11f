// Package freeport finds loopback TCP ports that stay available while their server starts or restarts.
package freeport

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
)

const (
	minPort = 15_000
	// defaultEphemeralMin is below the ephemeral ranges of Linux and macOS.
	defaultEphemeralMin = 32_000
	maxTries            = 1_000
)

// reservations maps each reserved port to its socket, which stays open until the process exits.
var reservations sync.Map

// Pick reserves an unused port. The port is below the ephemeral range. An outgoing connection could take an ephemeral
// port while the server is down, and the server could then not restart.
func Pick() (int, error) {
	limit := ephemeralMin()
	for range maxTries {
		port := minPort + rand.IntN(limit-minPort)
		if Reserve(port) && Check(port) == nil {
			return port, nil
		}
	}
	return 0, fmt.Errorf("no free port found from %d to %d", minPort, limit)
}

// Address returns 127.0.0.1:PORT with a port from [Pick].
func Address() (string, error) {
	port, err := Pick()
	return address(port), err
}

func address(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// Reserve keeps [Pick] from returning the port, in any process, until this process exits. It returns false if the port
// is reserved already. The UDP port with the same number serves as the lock. If a sandbox forbids UDP, the reservation
// holds only within this process.
func Reserve(port int) bool {
	socket, err := net.ListenPacket("udp", address(port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return false
	}
	_, reserved := reservations.LoadOrStore(port, socket)
	return !reserved
}

// Check returns the error that listening on the port would give, for example [syscall.EADDRINUSE].
//
// It does not use net.Listen. A child process holds a copy of every open socket between fork and exec, so a closed
// listener can still occupy its port. ForkLock keeps other goroutines from forking while the socket exists.
func Check(port int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	// As in net.Listen, connections in TIME_WAIT do not count.
	err = os.NewSyscallError("setsockopt", syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	if err == nil {
		err = os.NewSyscallError("bind",
			syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}))
	}
	return errors.Join(err, os.NewSyscallError("close", syscall.Close(socket)))
}

// ephemeralMin returns the lowest port that the kernel uses for outgoing connections.
func ephemeralMin() int {
	data, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	fields := strings.Fields(string(data))
	if err != nil || len(fields) != 2 {
		return defaultEphemeralMin
	}
	least, err := strconv.Atoi(fields[0])
	if err != nil || least < minPort+1_000 || least > 65_535 {
		return defaultEphemeralMin
	}
	return least
}
