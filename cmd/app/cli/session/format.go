package session

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// OrEmpty formats a value that may be unknown.
func OrEmpty[T any](value *T) string {
	if value == nil {
		return ""
	}
	return fmt.Sprint(*value)
}

// KnownSize formats a size that may be unknown.
func KnownSize(bytes *int64) string {
	if bytes == nil {
		return ""
	}
	return human.Bytes(*bytes)
}

// WithoutEmpty moves the named columns to -o wide if no row has a value in them, for example after a denial.
func WithoutEmpty(table output.Rows, columns ...string) output.Rows {
	for _, name := range columns {
		i := slices.Index(table.Head, name)
		if !slices.ContainsFunc(table.Lines, func(line []string) bool { return i < len(line) && line[i] != "-" }) {
			table.Wide = append(table.Wide, name)
		}
	}
	return table
}

// IDs formats node ids as "1,2,3".
func IDs(list []int32) string {
	words := make([]string, len(list))
	for i, id := range list {
		words[i] = fmt.Sprint(id)
	}
	return strings.Join(words, ",")
}

// ShortDigest truncates a digest for a table.
func ShortDigest(digest string) string { return digest[:min(12, len(digest))] }
