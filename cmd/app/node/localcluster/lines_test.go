package localcluster

import (
	"strings"
	"sync"
)

// lines is a buffer that is safe for concurrent use.
type lines struct {
	mu   sync.Mutex
	text strings.Builder // mu guards it
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
