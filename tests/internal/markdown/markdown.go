// Package markdown splits the repository's pages into blocks. It knows the part of Markdown that these pages use.
package markdown

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// Kind says what a block is.
type Kind int

// The kinds of blocks.
const (
	Prose   Kind = iota // a paragraph, or the first paragraph of a list item
	Heading             // one line
	Row                 // one line of a table
	Code                // a fenced block with its fences, or an indented line
	Other               // an empty line, a rule, a quotation, HTML, front matter or the definition of a link
)

// Block is a run of lines of one kind.
type Block struct {
	Kind  Kind
	Line  int      // number of the first line, from 1
	Lines []string // without line ends
}

// Text returns the lines of the block as one line.
func (b Block) Text() string { return strings.Join(strings.Fields(strings.Join(b.Lines, " ")), " ") }

var (
	listMarker = regexp.MustCompile(`^ *([-+*]|\d+[.)]) +`)
	heading    = regexp.MustCompile(`^#{1,6} `)
	other      = regexp.MustCompile(`^($|[<>]|[-=*_]{3,}$|\[[^\]]+\]: )`)
)

// Blocks splits a page. The lines of all blocks together are the page.
func Blocks(page string) (blocks []Block) {
	lines := strings.Split(page, "\n")
	inList := false // an indented line goes on with a list item, and is not code
	for i := 0; i < len(lines); {
		kind, end := kindOf(lines[i]), i+1
		trimmed := strings.TrimSpace(lines[i])
		if trimmed != "" {
			inList = listMarker.MatchString(lines[i]) || (inList && lines[i][0] == ' ')
		}
		switch {
		case i == 0 && trimmed == "---":
			end = after(lines, 1, "---")
		case strings.HasPrefix(trimmed, "<!--"):
			end = after(lines, i, "-->")
		case kind == Code:
			for end < len(lines) && kindOf(lines[end]) != Code {
				end++
			}
			end = min(end+1, len(lines))
		case kind == Prose && !inList && strings.HasPrefix(lines[i], "    "):
			kind = Code
		case kind == Prose:
			for end < len(lines) && continuesParagraph(lines[end-1], lines[end]) {
				end++
			}
		}
		blocks = append(blocks, Block{Kind: kind, Line: i + 1, Lines: lines[i:end]})
		i = end
	}
	return blocks
}

func kindOf(line string) Kind {
	trimmed := strings.TrimSpace(line)
	switch {
	case strings.HasPrefix(trimmed, "```"):
		return Code
	case strings.HasPrefix(trimmed, "|"):
		return Row
	case heading.MatchString(trimmed):
		return Heading
	case other.MatchString(trimmed):
		return Other
	}
	return Prose
}

// after returns the index behind the first line from start on that contains mark.
func after(lines []string, start int, mark string) int {
	for i := start; i < len(lines); i++ {
		if strings.Contains(lines[i], mark) {
			return i + 1
		}
	}
	return len(lines)
}

func continuesParagraph(previous, line string) bool {
	hardBreak := strings.HasSuffix(previous, "  ") || strings.HasSuffix(previous, `\`)
	return !hardBreak && kindOf(line) == Prose && !listMarker.MatchString(line)
}

// Files lists the files of the repository, without what builds, package managers and editors write.
func Files(root fs.FS) (files []string, err error) {
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := strings.HasPrefix(d.Name(), ".") && !slices.Contains([]string{".", ".ci", ".github"}, name)
		built := name == "bin" || name == "dist" || d.Name() == "node_modules"
		switch {
		case name == "barnabas" && !d.IsDir(): // the program, which go build writes to the root
		case !d.IsDir():
			files = append(files, name)
		case hidden || built:
			return fs.SkipDir
		}
		return nil
	})
	return files, err
}
