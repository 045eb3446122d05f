package kerberos

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

const (
	profileMaxBytes = 4 << 20
	maxIncludeDepth = 16

	// pathSeparator follows each name in the path of a relation. No name contains it.
	pathSeparator = "\n"
)

// profile is the content of krb5.conf, in the format that MIT Kerberos calls a profile:
//
//	includedir /etc/krb5.conf.d
//	[section]
//	name = value
//	subsection = {
//	    name = "quoted value"
//	}
//
// It maps the path of each relation to its values, in the order of their lines. Sections and relations may be repeated.
type profile map[string][]string

func profilePath(names ...string) string { return strings.Join(names, pathSeparator) + pathSeparator }

// readProfile reads a list of files and directories in the form of KRB5_CONFIG. One of them must be readable.
func readProfile(list string) (profile, error) {
	r := &profileReader{relations: profile{}}
	var skipped []error
	paths := strings.Split(list, string(filepath.ListSeparator))
	for _, path := range paths {
		err := r.readPath(path, 0)
		// An error in an included file is wrapped, so it is not skipped.
		if os.IsNotExist(err) || os.IsPermission(err) {
			skipped = append(skipped, err)
		} else if err != nil {
			return nil, err
		}
		r.closed = slices.Clone(r.final)
	}
	if len(skipped) == len(paths) {
		return nil, errors.Join(skipped...)
	}
	return r.relations, nil
}

// profileReader collects the relations of all files.
type profileReader struct {
	relations profile
	final     []string // paths of the sections that are marked with an asterisk
	closed    []string // those of earlier entries of the list; later entries cannot add to them
}

// readPath reads a file, or the files of a directory. A device such as /dev/null counts as empty.
func (r *profileReader) readPath(path string, depth int) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case depth > maxIncludeDepth:
		return fmt.Errorf("more than %d levels of included files", maxIncludeDepth)
	case info.Mode()&fs.ModeDevice != 0:
		return nil
	case !info.IsDir():
		return r.readFile(path, depth)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if entry.IsDir() || !isIncludedName(entry.Name()) {
			continue
		}
		if err := r.readPath(filepath.Join(path, entry.Name()), depth+1); err != nil {
			return fmt.Errorf("directory %s: %w", path, err)
		}
	}
	return nil
}

// isIncludedName reports whether includedir reads a file. The rule excludes the backups of editors and package managers.
func isIncludedName(name string) bool {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	return strings.Trim(name, plain) == "" || (strings.HasSuffix(name, ".conf") && name[0] != '.')
}

func (r *profileReader) readFile(path string, depth int) error {
	data, err := auth.ReadFile(path, profileMaxBytes)
	if err != nil {
		return err
	}
	if text := strings.TrimSpace(string(data)); strings.Contains(text, "\r") && !strings.Contains(text, "\n") {
		return fmt.Errorf("%s: its lines end with CR alone; save it with LF", path) // it would be one line, often a comment
	}
	file := profileFile{profileReader: r, depth: depth}
	for i, line := range strings.Split(string(data), "\n") {
		if err := file.readLine(strings.TrimSpace(line)); err != nil {
			return fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
	}
	return nil
}

// profileFile is the position in one file. An included file has its own, so it does not change the includer's section.
type profileFile struct {
	*profileReader
	depth   int
	section []string // the open section and its open subsections; empty before the first section
	pending string   // a name without a value in the previous line; it names a subsection if a brace follows
}

func (f *profileFile) readLine(line string) error {
	if line == "" || line[0] == '#' || line[0] == ';' {
		return nil
	}
	pending := f.pending
	f.pending = ""
	word := strings.Fields(line)[0]
	argument := strings.TrimSpace(line[len(word):])
	isDirective := argument != "" && argument[0] != '='
	switch {
	case isDirective && (word == "include" || word == "includedir"):
		return f.readPath(argument, f.depth+1)
	case isDirective && word == "module" && len(f.section) == 0:
		return errors.New("the directive module is not supported, because it loads a shared library")
	case line[0] == '[':
		name, rest, ok := strings.Cut(line[1:], "]")
		if !ok || len(f.section) > 1 {
			return errors.New("a closing bracket or brace is missing")
		}
		f.section = []string{name}
		f.markFinal(strings.HasPrefix(rest, "*"))
	case len(f.section) == 0: // all text before the first section is a comment
	case line[0] == '{' && pending != "":
		f.openSubsection(pending)
	case line[0] == '}':
		if len(f.section) == 1 {
			return errors.New("the brace closes no subsection")
		}
		f.markFinal(strings.HasPrefix(line, "}*"))
		f.section = f.section[:len(f.section)-1]
	default:
		return f.readRelation(line)
	}
	return nil
}

func (f *profileFile) readRelation(line string) error {
	name, value, ok := strings.Cut(line, "=")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	switch {
	case !ok || name == "":
		return errors.New("expected name = value")
	case value == "":
		f.pending = name
	case withoutComment(value) == "{":
		f.openSubsection(name)
	default:
		path := profilePath(f.section...) + profilePath(strings.TrimSuffix(name, "*"))
		if !slices.ContainsFunc(f.closed, func(section string) bool { return strings.HasPrefix(path, section) }) {
			f.relations[path] = append(f.relations[path], unquoteValue(value))
		}
	}
	return nil
}

func (f *profileFile) openSubsection(name string) {
	name, isFinal := strings.CutSuffix(name, "*")
	f.section = append(f.section, name)
	f.markFinal(isFinal)
}

func (f *profileFile) markFinal(isFinal bool) {
	if isFinal {
		f.final = append(f.final, profilePath(f.section...))
	}
}

// unquoteValue decodes a value that begins with a double quote, and returns any other value unchanged.
func unquoteValue(value string) string {
	if value[0] != '"' {
		return value
	}
	var text []byte
	for i := 1; i < len(value) && value[i] != '"'; i++ {
		c := value[i]
		if c == '\\' && i+1 < len(value) {
			i++
			c = value[i]
			if control := strings.IndexByte("ntb", c); control >= 0 {
				c = "\n\t\b"[control]
			}
		}
		text = append(text, c)
	}
	return string(text)
}

// withoutComment removes a comment that follows a value. The format has no such comments, but many files do, and no value
// that this package uses can contain the two characters.
func withoutComment(value string) string {
	if i := strings.IndexAny(value, "#;"); i >= 0 {
		value = value[:i]
	}
	return strings.TrimSpace(value)
}
