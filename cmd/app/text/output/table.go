package output

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// Columns is the width that a default table must fit.
const Columns = 100

const (
	// proseRoomMin is the narrowest column in which wrapped text is still easy to read.
	proseRoomMin = 45
	// valueMax is the length up to which a cell with several words counts as one value.
	valueMax = 12
	// belowIndent is the indentation of text that stands below its row.
	belowIndent = 4
	emptyCell   = "-"
)

// Rows is a result as a table. No cell is ever cut, because names must be copied. Only the last cell of a row wraps,
// and only if it is a sentence. A row of plain values therefore stays on one line, for awk and grep.
type Rows struct {
	// Head holds the column names. It may be empty.
	Head []string
	// Wide holds the names in Head that only the format [Wide] shows.
	Wide []string
	// Below holds the names in Head that the default table shows below their row, as "name: value", unless the cell is
	// empty. It suits values that are rare or long. It takes precedence over Wide.
	Below []string
	// Spill holds the names in Head that are treated like those in Below, but only if the default table would otherwise be
	// too wide.
	Spill []string
	// Lines are the rows. A row may have fewer cells than Head; its last cell then spans the remaining columns.
	Lines [][]string
}

// Fields returns a table with one line for each name and value. It suits a single object with long values.
func Fields(pairs ...any) (r Rows) {
	for pair := range slices.Chunk(pairs, 2) {
		r.Add(pair...)
	}
	return r
}

// Add appends a row, with the cells of the wide columns. Cells are formatted with %v, and empty cells become "-".
func (r *Rows) Add(cells ...any) {
	line := make([]string, len(cells))
	for i, c := range cells {
		line[i] = fmt.Sprint(c)
		if line[i] == "" {
			line[i] = emptyCell
		}
	}
	r.Lines = append(r.Lines, line)
}

// Note appends an indented line below the last row. It does not widen any column. An empty text adds nothing.
func (r *Rows) Note(text string) {
	if text != "" {
		r.Lines = append(r.Lines, []string{strings.Repeat(" ", belowIndent) + text})
	}
}

// narrow returns the default table: without the wide columns, and with the cells of Below as notes.
func (r Rows) narrow(width int) Rows {
	if len(r.Spill) > 0 {
		spill := r.Spill
		if r.Spill = nil; !r.narrow(width).fits(width) {
			r.Below = slices.Concat(r.Below, spill)
		}
	}
	if len(r.Wide)+len(r.Below) == 0 {
		return r
	}
	var result Rows
	result.Head, _ = r.split(r.Head)
	for _, row := range r.Lines {
		cells, notes := r.split(row)
		result.Lines = append(result.Lines, cells)
		for _, note := range notes {
			result.Note(note)
		}
	}
	return result
}

// split returns the cells of a row that the default table shows in the row, and below it.
func (r Rows) split(row []string) (cells, notes []string) {
	for i, cell := range row {
		switch spans := i == len(row)-1 && len(row) < len(r.Head); {
		case spans || i >= len(r.Head):
			cells = append(cells, cell)
		case slices.Contains(r.Below, r.Head[i]):
			if cell != emptyCell {
				notes = append(notes, r.Head[i]+": "+cell)
			}
		case !slices.Contains(r.Wide, r.Head[i]):
			cells = append(cells, cell)
		}
	}
	return cells, notes
}

// fits reports whether the widest cells of all columns fit side by side. Sentences do not count, because they wrap.
func (r Rows) fits(width int) bool {
	widths := make([]int, len(r.Head))
	for n, row := range append([][]string{r.Head}, r.Lines...) {
		for i := 0; len(row) == len(r.Head) && i < len(row); i++ {
			if n == 0 || i < len(row)-1 || !isProse(row[i]) {
				widths[i] = max(widths[i], length(human.Printable(row[i])))
			}
		}
	}
	total := -2
	for _, n := range widths {
		total += n + 2
	}
	return total <= width
}

// isProse reports whether a cell may wrap. A name may not, nor may a short value such as "1.5 GiB".
func isProse(text string) bool {
	return length(text) > valueMax && strings.Contains(strings.TrimLeft(text, " "), " ")
}

// write prints the table with two spaces between columns. It does not use text/tabwriter, which aligns the rows above
// and below a short row independently.
func (r Rows) write(w io.Writer, width int) error {
	widths := make(map[int]int)
	for _, row := range append([][]string{r.Head}, r.Lines...) {
		for i := range len(row) - 1 {
			widths[i] = max(widths[i], length(human.Printable(row[i])))
		}
	}
	out := bufio.NewWriter(w)
	pad := func(cells []string) (text string) {
		for i, cell := range cells {
			text += fmt.Sprintf("%-*s  ", widths[i], human.Printable(cell))
		}
		return text
	}
	if last := len(r.Head) - 1; last >= 0 {
		fmt.Fprintln(out, strings.ToUpper(pad(r.Head[:last])+human.Printable(r.Head[last])))
	}
	for _, row := range r.Lines {
		if last := len(row) - 1; last >= 0 {
			fmt.Fprintln(out, wrap(pad(row[:last]), human.Printable(row[last]), width))
		}
	}
	return out.Flush()
}

// wrap returns prefix followed by text. It breaks the text between words, and indents the further lines.
func wrap(prefix, text string, width int) string {
	if length(prefix)+length(text) <= width || !isProse(text) {
		return prefix + text
	}
	trimmed := strings.TrimLeft(text, " ")
	line := prefix + text[:len(text)-len(trimmed)]
	indent := length(line)
	if prefix == "" {
		indent += 2 // otherwise the further lines would look like rows
	} else if width-indent < proseRoomMin {
		indent = belowIndent
	}
	var lines []string
	space := ""
	for i, word := range splitWords(trimmed) {
		movesBelow := i == 0 && indent < length(line)
		if movesBelow || length(line+space+word) > width {
			if strings.TrimSpace(line) != "" {
				lines = append(lines, strings.TrimRight(line, " "))
			}
			// A long command starts further left, so that it fits.
			line, space = strings.Repeat(" ", max(min(indent, width-length(word)), min(indent, 2))), ""
		}
		line, space = line+space+word, " "
	}
	return strings.Join(append(lines, line), "\n")
}

// splitWords splits text at spaces, except between backticks: a command must stay on one line to be copied.
func splitWords(text string) (words []string) {
	start, quoted := 0, false
	for i, r := range text {
		switch {
		case r == '`':
			quoted = !quoted && strings.Contains(text[i+1:], "`")
		case r == ' ' && !quoted:
			words, start = append(words, text[start:i]), i+1
		}
	}
	return append(words, text[start:])
}

func length(text string) int { return utf8.RuneCountInString(text) }
