package console

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
)

const (
	// maxComparedLines limits the lines of one schema in a comparison.
	maxComparedLines = 10_000
	// maxComparedPairs limits the time and the memory of a comparison: the product of the numbers of lines that lie between the
	// common beginning and the common end.
	maxComparedPairs = 1 << 20
	// contextLines is the number of unchanged lines that stay visible above the first change.
	contextLines = 8
)

// comparePage shows how two versions of a subject differ.
type comparePage struct {
	Subject  string
	From, To int
	Versions []int
	Folded   []string // the first lines of both versions, which are hidden so that the page opens at the first change
	Lines    []comparedLine
	IsEqual  bool
	IsCut    bool // only the beginning of a version is compared
}

// comparedLine is a line of one text, or of both.
type comparedLine struct {
	Text               string
	IsRemoved, IsAdded bool
}

func (v *pageRequest) comparePage() error {
	p := &comparePage{Subject: v.r.FormValue("subject")}
	p.From, _ = strconv.Atoi(v.trimmedFormValue("from"))
	p.To, _ = strconv.Atoi(v.trimmedFormValue("to"))
	if p.Subject == "" || min(p.From, p.To) < 1 {
		return inputError("the URL does not specify a subject and two versions")
	}
	var texts [2][]string
	for i, version := range []int{p.From, p.To} {
		s, err := v.registry.SchemaByVersion(v.ctx, p.Subject, version)
		if err != nil {
			return err
		}
		lines, isCut := linesOfSchema(&s.Schema)
		texts[i], p.IsCut = lines, p.IsCut || isCut
	}
	all, err := v.registry.SubjectVersions(v.ctx, p.Subject)
	if err != nil {
		return err
	}
	p.Versions = insertOnce(insertOnce(all[max(0, len(all)-versionsOnPage):], p.From), p.To)
	p.Lines, p.IsEqual = compareLines(texts[0], texts[1]), slices.Equal(texts[0], texts[1])
	first := slices.IndexFunc(p.Lines, func(l comparedLine) bool { return l.IsRemoved || l.IsAdded })
	if folded := first - contextLines; folded > contextLines { // a few lines are not worth a click
		p.Folded, p.Lines = texts[0][:folded], p.Lines[folded:]
	}
	return v.showPage("compare", "Schema "+escapeUnprintable(p.Subject), "schemas", p)
}

// linesOfSchema returns the type, the references and the text of a schema.
func linesOfSchema(s *sr.Schema) (lines []string, isCut bool) {
	lines = []string{"Type: " + schemaNames[s.Type]}
	for _, r := range s.References {
		lines = append(lines, escapeUnprintable(fmt.Sprintf("Reference: %s is version %d of %s", r.Name, r.Version, r.Subject)))
	}
	text := formatForDisplay([]byte(s.Schema), shownOfValue, true)
	lines = append(lines, strings.SplitN(strings.TrimSuffix(text.Text, "\n"), "\n", maxComparedLines)...)
	return lines[:min(len(lines), maxComparedLines)], text.Cut || len(lines) > maxComparedLines
}

// compareLines returns the lines of both texts in their order, with as many common lines as possible. Above maxComparedPairs,
// only the common beginning and the common end count.
func compareLines(from, to []string) (lines []comparedLine) {
	for len(from) > 0 && len(to) > 0 && from[0] == to[0] {
		lines = append(lines, comparedLine{Text: from[0]})
		from, to = from[1:], to[1:]
	}
	n, m := len(from), len(to)
	for n > 0 && m > 0 && from[n-1] == to[m-1] {
		n, m = n-1, m-1
	}
	i, j := 0, 0
	if n*m <= maxComparedPairs {
		common := countCommonLines(from[:n], to[:m])
		for i < n && j < m {
			switch {
			case from[i] == to[j]:
				lines = append(lines, comparedLine{Text: from[i]})
				i, j = i+1, j+1
			case common[i+1][j] >= common[i][j+1]:
				lines = append(lines, comparedLine{Text: from[i], IsRemoved: true})
				i++
			default:
				lines = append(lines, comparedLine{Text: to[j], IsAdded: true})
				j++
			}
		}
	}
	for _, text := range from[i:n] {
		lines = append(lines, comparedLine{Text: text, IsRemoved: true})
	}
	for _, text := range to[j:m] {
		lines = append(lines, comparedLine{Text: text, IsAdded: true})
	}
	for _, text := range from[n:] {
		lines = append(lines, comparedLine{Text: text})
	}
	return lines
}

// countCommonLines returns, for each i and j, the length of the longest common subsequence of from[i:] and to[j:].
func countCommonLines(from, to []string) [][]uint16 {
	common := make([][]uint16, len(from)+1)
	for i := len(from); i >= 0; i-- {
		common[i] = make([]uint16, len(to)+1)
		for j := len(to) - 1; j >= 0 && i < len(from); j-- {
			if from[i] == to[j] {
				common[i][j] = common[i+1][j+1] + 1
			} else {
				common[i][j] = max(common[i+1][j], common[i][j+1])
			}
		}
	}
	return common
}
