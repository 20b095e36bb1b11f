package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// orEmpty formats a value that may be unknown.
func orEmpty[T any](value *T) string {
	if value == nil {
		return ""
	}
	return fmt.Sprint(*value)
}

// knownSize formats a size that may be unknown.
func knownSize(bytes *int64) string {
	if bytes == nil {
		return ""
	}
	return human.Bytes(*bytes)
}

// withoutEmpty moves the named columns to -o wide if no row has a value in them, for example after a denial.
func withoutEmpty(table output.Rows, columns ...string) output.Rows {
	for _, name := range columns {
		i := slices.Index(table.Head, name)
		if !slices.ContainsFunc(table.Lines, func(line []string) bool { return i < len(line) && line[i] != "-" }) {
			table.Wide = append(table.Wide, name)
		}
	}
	return table
}

// ids formats node ids as "1,2,3".
func ids(list []int32) string {
	words := make([]string, len(list))
	for i, id := range list {
		words[i] = fmt.Sprint(id)
	}
	return strings.Join(words, ",")
}

// shorten truncates a digest for a table.
func shorten(digest string) string { return digest[:min(12, len(digest))] }
