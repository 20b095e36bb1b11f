package scripts

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// netcat is nc. BusyBox's own has no -z, which is the most common health check. Unlike that one, it cannot listen.
func (c *call) netcat(ctx context.Context) error {
	scan := c.flags.BoolP("zero", "z", false, "only check that the port accepts a connection")
	verbose := c.flags.BoolP("verbose", "v", false, "report the result on standard error")
	wait := c.flags.StringP("wait", "w", "0", "give up after `SECONDS` without a connection or a response")
	c.flags.StringP("quit", "q", "", "accepted; the end of the input always closes the sending side")
	for _, letter := range []string{"n", "N", "4", "6"} {
		c.flags.BoolP("option-"+letter, letter, false, "accepted; all addresses of the host are tried")
	}
	if err := c.parse(); err != nil {
		return err
	}
	host, port := c.flags.Arg(0), c.flags.Arg(1)
	seconds, err := strconv.ParseFloat(strings.TrimSuffix(*wait, "s"), 64)
	if err != nil || c.flags.NArg() != 2 {
		return c.unsupported("want nc [-zv] [-w SECONDS] HOST PORT")
	}
	timeout := time.Duration(seconds * float64(time.Second))
	conn, err := c.connect(ctx, net.JoinHostPort(host, port), timeout)
	if err != nil && !*verbose {
		return errSilent
	} else if err != nil {
		return err
	}
	defer conn.Close()
	if *verbose { // scripts search for the word of the nc that their image has
		fmt.Fprintf(c.Stderr, "Connection to %s %s port [tcp/*] succeeded! Connected to %s:%s, the port is open.\n",
			host, port, host, port)
	}
	if *scan {
		return nil
	}
	return c.relay(conn, timeout)
}

// connect opens a TCP connection. A timeout of 0 means none.
func (c *call) connect(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	if c.dial != nil {
		return c.dial(ctx, address)
	}
	return (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", address)
}

// relay copies in both directions until the server closes the connection, or is silent for a positive timeout.
func (c *call) relay(conn net.Conn, timeout time.Duration) error {
	go func() {
		_, _ = io.Copy(conn, c.Stdin) // the read below sees a broken connection too
		if tcp, ok := conn.(*net.TCPConn); ok {
			_ = tcp.CloseWrite() // likewise
		}
	}()
	for buffer := make([]byte, 32<<10); ; {
		if timeout > 0 {
			if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
				return err
			}
		}
		n, err := conn.Read(buffer)
		if _, err := c.Stdout.Write(buffer[:n]); err != nil {
			return err
		}
		if err != nil { // as in other versions of nc, the connection was a success, however it ends
			return nil
		}
	}
}
