package localcluster

import (
	"net"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/freeport"
)

func TestConsoleMovesOnlyIfItsPortWasNotChosen(t *testing.T) {
	o := Options{Console: true}
	listen := func(base int) (port int, err error) {
		l, err := o.listenConsole(State{Base: base})
		if err != nil {
			return 0, err
		}
		t.Cleanup(func() { _ = l.Close() })
		return l.Addr().(*net.TCPAddr).Port, nil
	}
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	taken := other.Addr().(*net.TCPAddr).Port
	ofStoppedNode, err := freeport.Pick()
	if err != nil {
		t.Fatal(err)
	}
	for _, usual := range []int{taken, ofStoppedNode} {
		if port, err := listen(usual - consoleOffset); err != nil || port == usual {
			t.Errorf("with port %d in use: got %d, %v", usual, port, err)
		}
	}
	o.ConsolePort = taken
	if _, err := listen(9092); err == nil || !strings.Contains(err.Error(), "already in use") {
		t.Errorf("with --console-port in use: %v", err)
	}
}
