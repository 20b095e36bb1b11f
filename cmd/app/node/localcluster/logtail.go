package localcluster

import (
	"bytes"
	"io"
	"os"
	"strings"
)

// tailBytes is how much of the end of a log is searched for the reason of an exit.
const tailBytes = 8 << 10

// lastLogLine returns the last line of a log, skipping "fix:" hints. After a failure that line is the error message.
func lastLogLine(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > tailBytes {
		if _, err := f.Seek(-tailBytes, io.SeekEnd); err != nil {
			return err.Error()
		}
	}
	data, err := io.ReadAll(io.LimitReader(f, tailBytes))
	if err != nil {
		return err.Error()
	}
	last := "(nothing in " + path + ")"
	for line := range bytes.Lines(data) {
		text := strings.TrimSpace(string(line))
		if text == "" || strings.HasPrefix(text, "fix: ") {
			continue
		}
		last = text
	}
	return last
}
