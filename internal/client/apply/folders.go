package apply

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// folders decides which files a declaration may name. Its author may be a stranger, who can also add symbolic links. So
// each rule is about the real path of a file. A nil *folders allows every file.
//
// The author controls files, but no running program. Links therefore do not change between the check and the read.
type folders struct {
	roots   []string // real paths of the directories that were given
	secrets string   // real path of the directory in secretsDirVariable, or ""
}

var (
	yamlExtensions   = []string{".yaml", ".yml"}
	schemaExtensions = []string{".avsc", ".json", ".proto"}
)

// newFolders returns the folders of the paths that a command was given. A YAML or JSON file stands for its directory, and
// standard input for the working directory. Any other file has no folder: the author can put one in the place of a
// directory.
func newFolders(paths []string, secretsDir string) (*folders, error) {
	f := &folders{}
	if secretsDir != "" {
		f.secrets, _ = realPath(secretsDir) // a missing directory is reported when a password is read
	}
	var problems Problems
	for _, path := range paths {
		dir := filepath.Clean(path)
		info, err := os.Stat(dir)
		isDir := path != "-" && err == nil && info.IsDir()
		if !isDir {
			dir = filepath.Dir(dir)
		}
		if (isDir && isLink(dir)) || hasLinkInWorkDir(dir) {
			problems.Add(Position{File: path}, "a directory of this path is a link, and is rejected in case it leads out to hidden or secret files; name its target")
		}
		isDocument := slices.Contains(yamlExtensions, filepath.Ext(path)) || filepath.Ext(path) == ".json"
		if isDir || isDocument || path == "-" {
			root, _ := realPath(dir)
			f.roots = append(f.roots, root)
		}
	}
	return f, problems.Err()
}

func isLink(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode()&fs.ModeSymlink != 0
}

// hasLinkInWorkDir reports whether a clean path passes a link that is in or below the working directory. That directory is
// a checkout, so its links are the author's.
func hasLinkInWorkDir(path string) bool {
	workDir, _ := realPath(".")
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		parent, _ := realPath(filepath.Dir(path))
		if _, isInside := below(workDir, parent); isInside && isLink(path) {
			return true
		}
	}
	return false
}

// realPath returns the absolute path without links. After an error, only the links of its existing beginning are resolved.
func realPath(path string) (string, error) {
	if !filepath.IsAbs(path) {
		// The working directory may be known by a path with links, in which .. would mean another directory.
		dir, err := os.Getwd()
		if err == nil {
			dir, err = filepath.EvalSymlinks(dir)
		}
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, path)
	}
	path = filepath.Clean(path)
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil && filepath.Dir(path) != path {
		parent, _ := realPath(filepath.Dir(path))
		resolved = filepath.Join(parent, filepath.Base(path))
	}
	return resolved, err
}

// below returns the names on the way from a directory to a path, and whether the path is in that directory.
func below(dir, path string) (names []string, isInside bool) {
	inside, err := filepath.Rel(dir, path)
	return strings.Split(inside, string(filepath.Separator)), dir != "" && err == nil && filepath.IsLocal(inside)
}

// isHidden reports whether a name is like .git or .env. The files of a mounted ConfigMap are below a name with two dots.
func isHidden(name string) bool {
	return name != "." && strings.HasPrefix(name, ".") && !strings.HasPrefix(name, "..")
}

func isPrivate(name string) bool { return isHidden(name) || name == defaultSecretsDir }

// checkInside returns an error unless a real path is in one of the roots, without an excluded name on the way.
func (f *folders) checkInside(path string, isExcluded func(name string) bool) error {
	err := errors.New("it is outside the directories that were given with -f")
	for _, root := range f.roots {
		names, isInside := below(root, path)
		if isInside && !slices.ContainsFunc(names, isExcluded) {
			return nil
		}
		if isInside {
			err = errors.New("it is hidden, or in a directory of secrets")
		}
	}
	return err
}

// readText reads a file that errors may quote, and that may be sent to a registry. Beside a checkout's own files a
// pipeline often has its credentials, so the file needs one of the extensions.
func (f *folders) readText(path string, extensions []string) ([]byte, error) {
	if f == nil {
		return auth.ReadFile(path, maxFileBytes)
	}
	path, missing := realPath(path)
	err := f.checkInside(path, isPrivate)
	if _, isSecret := below(f.secrets, path); isSecret {
		err = errors.New("it is in the directory of secrets")
	}
	if err == nil && !slices.Contains(extensions, filepath.Ext(path)) {
		err = fmt.Errorf("its name, or that of the file that it links to, must end in %s", strings.Join(extensions, " or "))
	}
	if err := cmp.Or(err, missing); err != nil {
		return nil, err
	}
	return auth.ReadFile(path, maxFileBytes)
}

// readYAML reads a file that was given, or found in a directory that was. Only a link can make it another file.
func (f *folders) readYAML(path string) ([]byte, error) {
	if info, err := os.Lstat(path); err != nil || info.Mode().IsRegular() {
		return auth.ReadFile(path, maxFileBytes)
	}
	if own := filepath.Ext(path); !slices.Contains(yamlExtensions, own) {
		return f.readText(path, []string{own})
	}
	return f.readText(path, yamlExtensions)
}

// checkPassword returns an error if a path may not have a password. The file need not exist.
func (f *folders) checkPassword(path string) error {
	if f == nil {
		return nil
	}
	path, _ = realPath(path)
	if _, isSecret := below(f.secrets, path); isSecret {
		return nil
	}
	return f.checkInside(path, isHidden)
}

// readPassword reads the file of a password.
func (f *folders) readPassword(path string) ([]byte, error) {
	path, missing := realPath(path)
	if err := cmp.Or(f.checkPassword(path), missing); err != nil {
		return nil, err
	}
	return auth.ReadFile(path, maxPasswordBytes)
}
