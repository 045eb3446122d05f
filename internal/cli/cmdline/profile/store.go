package profile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
)

const (
	suffix      = ".properties"
	currentFile = "current" // holds the name of the current profile
)

// Store is the directory of a user's profiles.
type Store struct {
	dir string // "" if the environment names no home
}

// NewStore returns the store that the environment names. It reads no file.
func NewStore(getenv func(string) string) Store {
	base := getenv("XDG_CONFIG_HOME")
	switch {
	case filepath.IsAbs(base):
	case runtime.GOOS == "windows":
		base = getenv("AppData")
	default:
		base = filepath.Join(getenv("HOME"), ".config")
	}
	if !filepath.IsAbs(base) { // the directory in which a command runs must not choose its cluster
		return Store{}
	}
	return Store{filepath.Join(base, "barnabas", "profiles")}
}

// exists reports whether this user can see the directory. A service may have the HOME of another user, and has no profiles.
func (s Store) exists() bool {
	_, err := os.Stat(s.dir)
	return err == nil
}

// Path returns the file of a profile, which need not exist.
func (s Store) Path(name string) (string, error) {
	switch {
	case !validName.MatchString(name):
		return "", fmt.Errorf("%q is not the name of a profile: up to 64 letters, digits, '.', '_' and '-'", name)
	case s.dir == "":
		return "", errors.New("there is no directory for profiles: set HOME or XDG_CONFIG_HOME")
	}
	return filepath.Join(s.dir, name+suffix), nil
}

// Names returns the names of all profiles.
func (s Store) Names() (names []string, err error) {
	if !s.exists() {
		return nil, nil
	}
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), suffix); ok && validName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// Load reads a profile. It rejects a file that other users may read or write, because a profile can hold a password.
func (s Store) Load(name string) (*Profile, error) {
	path, err := s.Path(name)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, notFound(name)
	case err != nil:
		return nil, err
	case runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0:
		return nil, fmt.Errorf("other users have access to the profile %s: run %s", name, suggest.Command("chmod 600 %s", path).Bare())
	}
	entries, err := properties.Read(path)
	if err != nil {
		return nil, err
	}
	p := &Profile{Name: name, Values: map[string]string{}}
	for _, property := range entries {
		p.Values[property.Name] = property.Value
	}
	if p.Address() == "" {
		return nil, fmt.Errorf("%s has no %s", path, AddressKey)
	}
	return p, nil
}

func notFound(name string) error {
	return fmt.Errorf("there is no profile %s; `barnabas profile list` shows the profiles", name)
}

// Save writes a profile, in place of one with the same name.
func (s Store) Save(p *Profile) error {
	path, err := s.Path(p.Name)
	if err != nil {
		return err
	}
	return s.replace(path, p.encode())
}

// Delete removes a profile. If it was current, none is current afterwards.
func (s Store) Delete(name string) error {
	path, err := s.Path(name)
	if err != nil {
		return err
	}
	current, err := s.Current()
	if err == nil && current == name {
		err = s.SetCurrent("")
	}
	if err != nil {
		return err
	}
	if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return notFound(name)
	}
	return err
}

// Current returns the name of the current profile, or "".
func (s Store) Current() (string, error) {
	if !s.exists() {
		return "", nil
	}
	name, err := textfile.Read(filepath.Join(s.dir, currentFile), textfile.MaxBytes, textfile.AsIs)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(name)), err
}

// SetCurrent makes a profile the current one. With "", none is current.
func (s Store) SetCurrent(name string) error {
	if name == "" && !s.exists() {
		return nil
	}
	if name != "" {
		if _, err := s.Load(name); err != nil {
			return err
		}
	}
	return s.replace(filepath.Join(s.dir, currentFile), []byte(name+"\n"))
}

// replace writes a file of the store in one step. Only its owner may read it, from its first byte on.
func (s Store) replace(path string, data []byte) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return privatefile.Replace(path, data, privatefile.Options{Concurrent: true})
}
