package bare

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
)

// Environment keeps Go's runtime out of the measurement. Each goroutine blocks in raw system calls, and holds its
// thread and processor meanwhile, as in a C program with threads. So the server needs a processor for each goroutine,
// and a garbage collection would never end.
var Environment = []string{"GOMAXPROCS=128", "GOGC=off", "GOMEMLIMIT=off", "GODEBUG=asyncpreemptoff=1"}

// fileBytesMax bounds the disk use, as a broker's retention does. A full file is deleted and created again.
const fileBytesMax = 256 << 20

// sendfileBytesMin is the batch size from which a sendfile for each batch costs less than one write for all.
const sendfileBytesMin = 128 << 10

// Serve stores the partitions in dir. It writes the errors of connections to log.
func Serve(listener *net.TCPListener, dir string, log io.Writer) error {
	for {
		conn, err := listener.AcceptTCP()
		if err != nil {
			return err
		}
		go func() {
			s := &session{dir: dir}
			defer s.close()
			if err := s.serve(conn); !errors.Is(err, io.EOF) {
				fmt.Fprintln(log, "stream failed:", err)
			}
		}()
	}
}

// session serves one connection.
type session struct {
	Stream
	dir       string
	client    int
	followers []int
	files     []int
}

func (s *session) serve(conn *net.TCPConn) (err error) {
	readErr := binary.Read(conn, binary.BigEndian, &s.Stream)
	if s.client, err = detach(conn); err != nil || readErr != nil {
		return errors.Join(readErr, err)
	}
	if err := s.openFiles(); err != nil {
		return err
	}
	for _, port := range s.Followers {
		if port == 0 {
			continue
		}
		follower, err := dial(port, Stream{First: s.First, Step: s.Step, Count: s.Count, BatchBytes: s.BatchBytes})
		if err != nil {
			return err
		}
		fd, err := detach(follower)
		if err != nil {
			return err
		}
		s.followers = append(s.followers, fd)
	}
	if err := writeAll(s.client, []byte{0}); err != nil {
		return err
	}
	if s.Fetch {
		return s.serveFetches()
	}
	return s.serveAppends()
}

// openFiles opens the files of all partitions. For appends it replaces them by empty ones.
func (s *session) openFiles() error {
	closeAll(s.files)
	s.files = nil
	for i := range s.Count {
		path, flags := filepath.Join(s.dir, fmt.Sprint(s.First+i*s.Step)), syscall.O_RDONLY
		if !s.Fetch {
			_ = os.Remove(path) // O_EXCL reports a failure. After O_TRUNC, ext4 would flush the file when it is closed.
			flags = syscall.O_RDWR | syscall.O_CREAT | syscall.O_EXCL
		}
		fd, err := syscall.Open(path, flags, 0o600)
		if err != nil {
			return fmt.Errorf("open %s: %w", path, err)
		}
		s.files = append(s.files, fd)
	}
	return nil
}

func (s *session) serveAppends() error {
	if len(s.followers) > 0 {
		relayed := make(chan struct{})
		go func() {
			defer close(relayed)
			_ = s.relayAcks()                               // it ends with the followers' connections
			_ = syscall.Shutdown(s.client, syscall.SHUT_WR) // the client must not wait for a follower that has failed
		}()
		defer func() {
			for _, fd := range s.followers {
				_ = syscall.Shutdown(fd, syscall.SHUT_RDWR) // fails only if the follower has closed the connection
			}
			<-relayed
		}()
	}
	request := make([]byte, s.Count*s.BatchBytes)
	for {
		for offset := int64(0); offset < fileBytesMax; offset += int64(s.BatchBytes) {
			if err := s.appendOne(request, offset); err != nil {
				return err
			}
		}
		if err := s.openFiles(); err != nil {
			return err
		}
	}
}

// appendOne copies one request to the files and to the followers. A follower acknowledges it.
func (s *session) appendOne(request []byte, offset int64) error {
	if err := readAll(s.client, request); err != nil {
		return err
	}
	size := int(s.BatchBytes)
	for i, file := range s.files {
		if err := writeAll(file, request[i*size:][:size]); err != nil {
			return err
		}
	}
	if len(s.followers) == 0 {
		return writeAll(s.client, request[:1])
	}
	for _, follower := range s.followers {
		var err error
		if size < sendfileBytesMin {
			err = writeAll(follower, request)
		} else {
			err = s.sendFiles(follower, offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sendFiles sends one batch of each partition.
func (s *session) sendFiles(socket int, offset int64) error {
	for _, file := range s.files {
		if err := sendFile(socket, file, offset, offset+int64(s.BatchBytes)); err != nil {
			return err
		}
	}
	return nil
}

// relayAcks passes on the acknowledgements that all followers have sent. Each is one byte.
func (s *session) relayAcks() error {
	acks := make([]byte, 64)
	for {
		n, err := read(s.followers[0], acks)
		if err != nil {
			return err
		}
		for _, follower := range s.followers[1:] {
			if err := readAll(follower, acks[:n]); err != nil {
				return err
			}
		}
		if err := writeAll(s.client, acks[:n]); err != nil {
			return err
		}
	}
}

func (s *session) serveFetches() error {
	var stat syscall.Stat_t
	if err := syscall.Fstat(s.files[0], &stat); err != nil {
		return err
	}
	request, size := make([]byte, 1), int64(s.BatchBytes)
	for offset := int64(0); ; offset += size {
		if offset+size > stat.Size {
			offset = 0
		}
		if err := readAll(s.client, request); err != nil {
			return err
		}
		if err := s.sendFiles(s.client, offset); err != nil {
			return err
		}
	}
}

func (s *session) close() {
	closeAll(s.files)
	closeAll(s.followers)
	closeAll([]int{s.client})
}
