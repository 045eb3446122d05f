package imageenv

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
)

// The directories that the other images read.
const (
	secretsDir        = "/etc/kafka/secrets"        // Apache and Confluent
	bitnamiMountDir   = "/bitnami/kafka/config"     // Bitnami's script copies it over bitnamiConfigDir
	bitnamiOldDir     = "/opt/bitnami/kafka/conf"   // the same, in older versions
	bitnamiConfigDir  = "/opt/bitnami/kafka/config" // where Bitnami's broker reads
	bitnamiScriptsDir = "/docker-entrypoint-initdb.d"
)

// ApacheFile is where Apache's image reads a mounted configuration.
const ApacheFile = "/mnt/shared/config/server.properties"

// Files is the file system of a container.
type Files struct {
	ReadFile func(path string) ([]byte, error)
	ReadDir  func(path string) ([]os.DirEntry, error)
}

// Finding is a sentence about a variable or a file.
type Finding struct {
	Subject string // the name of the variable, or the path
	Text    string
}

// Container is the variables and files of one container, and what has been found out about them. It is not safe for
// concurrent use.
type Container struct {
	// ServerProperties is the path of the configuration file, or "" if there is none.
	ServerProperties string
	// FileOnly is true if the file is mounted for Bitnami's image, which then takes no keys from variables.
	FileOnly bool

	Rejections []Finding // reasons not to start
	Warnings   []Finding
	Unused     []string // the variables that are set and whose handling is Unused; filled by Translate

	files  Files
	values map[string]string
	used   map[string]bool // the variables that have had their effect
}

// Open reads the variables in environ, which are name=value. It replaces each Name_FILE by Name, and finds the mounted
// server.properties. serverProperties is the file that the command line names, or "".
func Open(environ []string, serverProperties string, files Files) *Container {
	c := &Container{ServerProperties: serverProperties, files: files, values: map[string]string{}, used: map[string]bool{}}
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		c.values[name] = value
	}
	for _, name := range c.names() {
		plain, hasSuffix := strings.CutSuffix(name, "_FILE")
		v, _ := Lookup(plain)
		if hasSuffix && (v.FromFile || slices.Contains(keysFromFile, plain)) {
			if c.values[name] != "" {
				c.values[plain] = c.read(name, c.values[name])
			}
			delete(c.values, name)
		}
	}
	if serverProperties == "" {
		c.findServerProperties()
	}
	return c
}

// Environ returns the variables as name=value, sorted, with the values that Open has read from files.
func (c *Container) Environ() (environ []string) {
	for _, name := range c.names() {
		environ = append(environ, name+"="+c.values[name])
	}
	return environ
}

// hasBitnamiKey reports whether a variable has Bitnami's prefix for keys.
func (c *Container) hasBitnamiKey() bool {
	return slices.ContainsFunc(c.names(), func(name string) bool { return strings.HasPrefix(name, "KAFKA_CFG_") })
}

// ClusterID returns the id for new data directories, or "" if no variable has one.
func (c *Container) ClusterID() string {
	return c.first("CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID")
}

func (c *Container) findServerProperties() {
	const name = "server.properties"
	if c.exists(ApacheFile) {
		c.ServerProperties = ApacheFile
	} else if bitnami := c.find(name, c.bitnamiMounts()...); bitnami != "" {
		c.ServerProperties, c.FileOnly = bitnami, true
	} else {
		c.ServerProperties = c.find(name, "/etc/barnabas")
	}
}

// bitnamiMounts returns the directories that Bitnami's script copies to its configuration. The first has precedence.
func (c *Container) bitnamiMounts() []string {
	if dir := c.use("KAFKA_MOUNTED_CONF_DIR"); dir != "" {
		return []string{dir, bitnamiOldDir}
	}
	return []string{bitnamiMountDir, bitnamiOldDir}
}

// findBitnami returns the path of the file that Bitnami's broker would read at name below its configuration, or "".
func (c *Container) findBitnami(name string) string {
	return c.find(name, append(c.bitnamiMounts(), bitnamiConfigDir)...)
}

// find returns the path of name in the first of dirs that has it, or "".
func (c *Container) find(name string, dirs ...string) string {
	for _, dir := range dirs {
		if file := path.Join(dir, name); c.exists(file) {
			return file
		}
	}
	return ""
}

// exists also reports true for a file that cannot be read. Its restrictions must not be dropped, so the attempt to use it has to fail.
func (c *Container) exists(file string) bool {
	_, err := c.files.ReadFile(file)
	return !isMissing(err)
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// read returns the content of a file without its last line breaks, as a shell reads it. It rejects subject if it cannot.
func (c *Container) read(subject, file string) string {
	content, err := c.files.ReadFile(file)
	var withPath *fs.PathError
	if errors.As(err, &withPath) {
		err = withPath.Err // the path may be a password that was put into the wrong variable
	}
	if err != nil {
		c.reject(subject, "cannot read the file: %v", err)
	}
	return strings.TrimRight(string(content), "\r\n")
}

func (c *Container) names() []string { return slices.Sorted(maps.Keys(c.values)) }

// use returns the value of a variable, and notes that the variable has its effect.
func (c *Container) use(name string) string {
	c.used[name] = true
	return c.values[name]
}

// first uses the first of the variables that has a value.
func (c *Container) first(names ...string) string {
	for _, name := range names {
		if value := c.use(name); value != "" {
			return value
		}
	}
	return ""
}

func (c *Container) reject(subject, format string, args ...any) {
	if f := (Finding{subject, fmt.Sprintf(format, args...)}); !slices.Contains(c.Rejections, f) {
		c.Rejections = append(c.Rejections, f)
	}
}

func (c *Container) warn(subject, format string, args ...any) {
	if f := (Finding{subject, fmt.Sprintf(format, args...)}); !slices.Contains(c.Warnings, f) {
		c.Warnings = append(c.Warnings, f)
	}
}
