package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/internal/pki"
)

// consoleOffset puts the console on port 9600.
const consoleOffset = 9600 - 9092

// listenConsole opens the console's port. It returns nil if the cluster has no console. Unlike a node, the console can
// move to any port, because no client stores its address.
func (o Options) listenConsole(state State) (*net.TCPListener, error) {
	listen := func(port int) (*net.TCPListener, error) {
		return net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(loopback), Port: port})
	}
	if !o.Console {
		return nil, nil
	}
	port := o.ConsolePort
	// The nodes have reserved their ports, also those of other clusters that are stopped for a moment.
	if usual := state.Base + consoleOffset; port == 0 && state.Base != 0 && freeport.Reserve(usual) {
		if listener, err := listen(usual); err == nil {
			return listener, nil
		}
	}
	var listener *net.TCPListener
	var err error
	if port == 0 {
		port, err = freeport.Pick()
	}
	if err == nil {
		listener, err = listen(port)
	}
	if err != nil {
		return nil, exit.Failed("choose another --console-port, or pass --no-console",
			"console: %v; nothing was started", err)
	}
	return listener, nil
}

// startConsole passes the listener to a child process, so that neither a panic nor a lack of memory in the console
// stops the cluster.
func (c *cluster) startConsole(ctx context.Context, listener *net.TCPListener) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	c.console = "http://" + listener.Addr().String()
	go func() {
		defer close(done)
		if err := c.runConsole(ctx, listener); ctx.Err() == nil {
			c.report("the console has stopped: %v; start another with `skiff console --data %s`",
				cmp.Or(err, errors.New("exit status 0")), advice.ShellQuote(c.where.dir))
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// runConsole returns when the console has exited. It kills the console when ctx ends, because that has no state.
func (c *cluster) runConsole(ctx context.Context, listener *net.TCPListener) error {
	socket, err := listener.File()
	_ = listener.Close() // the port must close with the console
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, c.options.Executable, ConsoleRole, "--data", c.options.Data, "--listen-fd", "3")
	if c.state.Secure { // the console has the super user's certificate, and every user of the machine can reach its port
		cmd.Args = append(cmd.Args, "--auth-sasl", "SCRAM-SHA-512")
	}
	cmd.Env = append(ChildEnvironment(os.Environ()), "SKIFF_DATA="+os.Getenv("SKIFF_DATA"),
		"SKIFF_SCHEMA_REGISTRY="+os.Getenv("SKIFF_SCHEMA_REGISTRY"))
	cmd.Stderr, cmd.ExtraFiles = c.options.Stderr, []*os.File{socket}
	err = c.launch.children.Start(cmd)
	if _ = socket.Close(); err != nil {
		return err
	}
	MarkForOOMKiller(cmd.Process)
	return cmd.Wait()
}

// MarkForOOMKiller makes Linux kill a process first when memory runs out. It would otherwise choose the largest, which
// is usually a broker.
func MarkForOOMKiller(p *os.Process) {
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", p.Pid), []byte("1000"), 0o600) // other systems lack the file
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

// ConsoleRole is the role of the child that runs `skiff console`.
const ConsoleRole = "console"
