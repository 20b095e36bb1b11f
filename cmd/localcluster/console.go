package localcluster

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/skiffmq/skiff/cmd/advice"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/internal/pki"
)

// consoleOffset puts the console on port 9600.
const consoleOffset = 9600 - 9092

// listenConsole opens the console's port. It returns nil if the cluster has no console. Unlike a node, the console can
// move to any port, because no client stores its address.
func (o Options) listenConsole(state State) (net.Listener, error) {
	listen := func(port int) (net.Listener, error) {
		return net.Listen("tcp", net.JoinHostPort(loopback, strconv.Itoa(port)))
	}
	if o.Console == nil {
		return nil, nil
	}
	port := o.ConsolePort
	// The nodes have reserved their ports, also those of other clusters that are stopped for a moment.
	if usual := state.Base + consoleOffset; port == 0 && state.Base != 0 && freeport.Reserve(usual) {
		if listener, err := listen(usual); err == nil {
			return listener, nil
		}
	}
	var listener net.Listener
	var err error
	if port == 0 {
		port, err = freeport.Pick()
	}
	if err == nil {
		listener, err = listen(port)
	}
	if err != nil {
		return nil, exit.Failed("choose another --console-port, or pass --no-console", "console: %v; nothing was started", err)
	}
	return listener, nil
}

// startConsole serves the console in this process, so that it outlives every node. If it fails, the cluster goes on.
func (c *cluster) startConsole(ctx context.Context, listener net.Listener) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	c.console = "http://" + listener.Addr().String()
	go func() {
		defer close(done)
		if err := c.options.Console(ctx, listener, c.state); err != nil {
			c.report("the console has stopped: %v; start another with `skiff console --data %s`", err, advice.ShellQuote(c.where.dir))
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// printConsole ends the output with the address to open.
func (c *cluster) printConsole() {
	if c.console == "" {
		return
	}
	login := ""
	if c.state.Secure {
		login = fmt.Sprintf("log in as %s, with the password in %s, at ", pki.Admin, Secrets(c.where.dir).passwordFile())
	}
	fmt.Fprintf(c.options.Stdout, "console: %s%s\n", login, c.console)
}
