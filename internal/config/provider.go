package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
)

// Class names of config providers.
const (
	fileProvider       = "org.apache.kafka.common.config.provider.FileConfigProvider"
	directoryProvider  = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
	envProvider        = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
	providerProperty   = "org.apache.kafka.automatic.config.providers"
	maxProviderFileLen = 1 << 20
)

// variablePattern is ${provider:key} or ${provider:path:key}.
var variablePattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$\{([^}]*?):(([^}]*?):)?([^}]*?)\}`)
})

// provider returns the value of a key at a path. If it returns errNotFound, the variable is left as it is.
type provider func(path, key string) (string, error)

// Provider is a config provider that is not Apache Kafka's. Each load calls it once, and gets the function that returns the value
// of a key at a path.
type Provider func() func(path, key string) (string, error)

// resolveProviders replaces the ${...} variables in all static settings with the values from the config providers.
func (c *Config) resolveProviders(o Options) Problems {
	aliases, ok := c.static["config.providers"]
	if !ok || aliases.Value == "" {
		return nil
	}
	providers := make(map[string]provider)
	for _, alias := range SplitCSV(aliases.Value) {
		p, err := c.provider(alias, o)
		if err != nil {
			return Problems{err}
		}
		providers[alias] = p
	}
	var problems Problems
	for _, name := range slices.Sorted(maps.Keys(c.static)) {
		s := c.static[name]
		if strings.HasPrefix(name, "config.providers") {
			continue
		}
		value, err := expandVariables(s.Value, providers)
		if err != nil {
			problems = append(problems, &Problem{Setting: s, Reason: err.Error(), secret: IsSensitiveKey(name)})
			continue
		}
		if value != s.Value {
			s.unresolved, s.Value = s.Value, javaTrim(value)
		}
		c.static[name] = s
	}
	return problems
}

// expandVariables replaces each variable once. It does not expand the results again.
func expandVariables(value string, providers map[string]provider) (string, error) {
	var failed error
	out := variablePattern().ReplaceAllStringFunc(value, func(variable string) string {
		m := variablePattern().FindStringSubmatch(variable)
		p, ok := providers[m[1]]
		if !ok {
			return variable
		}
		v, err := p(m[3], m[4])
		switch {
		case errors.Is(err, errNotFound):
			return variable
		case err != nil && failed == nil:
			failed = err
		}
		return v
	})
	return out, failed
}

func (c *Config) provider(alias string, o Options) (provider, *Problem) {
	key := "config.providers." + alias + ".class"
	s, ok := c.static[key]
	if !ok {
		return nil, &Problem{Setting: c.static["config.providers"], Reason: "provider " + alias + " has no " + key}
	}
	if !c.JVMAllows(providerProperty, s.Value) {
		return nil, &Problem{Setting: s, Reason: "is not among the provider classes allowed by the JVM property " + providerProperty,
			Allowed: c.JVMProperty(providerProperty)}
	}
	param := func(name string) string { return c.static["config.providers."+alias+".param."+name].Value }
	paths := SplitCSV(param("allowed.paths"))
	for _, p := range paths {
		if !filepath.IsAbs(p) {
			return nil, &Problem{Setting: c.static["config.providers."+alias+".param.allowed.paths"], Reason: p + " is not an absolute path"}
		}
	}
	switch s.Value {
	case fileProvider:
		return newFileProvider(o, paths), nil
	case directoryProvider:
		return newDirectoryProvider(o, paths), nil
	case envProvider:
		pattern := param("allowlist.pattern")
		if pattern == "" {
			pattern = ".*"
		}
		re, err := regexp.Compile(`\A(?:` + pattern + `)\z`)
		if err != nil {
			return nil, &Problem{Setting: c.static["config.providers."+alias+".param.allowlist.pattern"], Reason: err.Error()}
		}
		return newEnvProvider(o, re), nil
	}
	if open := o.Providers[s.Value]; open != nil {
		return open(), nil
	}
	return nil, &Problem{Setting: s, Reason: "Barnabas does not have this config provider",
		Allowed: strings.Join(append([]string{fileProvider, directoryProvider, envProvider}, slices.Sorted(maps.Keys(o.Providers))...), ", ")}
}

// isInAllowedDir reports whether a path is in one of the allowed directories. An empty list allows all paths.
func isInAllowedDir(path string, allowed []string) bool {
	if len(allowed) == 0 {
		return true
	}
	path = filepath.Clean(path)
	for _, dir := range allowed {
		if rel, err := filepath.Rel(filepath.Clean(dir), path); err == nil && rel != ".." && !strings.HasPrefix(rel, "../") {
			return true
		}
	}
	return false
}

func newFileProvider(o Options, allowed []string) provider {
	files := make(map[string]map[string]string)
	return func(path, key string) (string, error) {
		if path == "" || !isInAllowedDir(path, allowed) {
			return "", errNotFound
		}
		if files[path] == nil {
			data, err := o.readText(path) // Kafka reads these properties as UTF-8
			if err != nil {
				return "", fmt.Errorf("could not read properties from file %s: %w", path, err)
			}
			props, err := properties.ParseText(data)
			if err != nil {
				return "", fmt.Errorf("%s: %w", path, err)
			}
			files[path] = make(map[string]string)
			for _, p := range props {
				files[path][p.Name] = p.Value
			}
		}
		v, ok := files[path][key]
		if !ok {
			return "", errNotFound
		}
		return v, nil
	}
}

func newDirectoryProvider(o Options, allowed []string) provider {
	return func(path, key string) (string, error) {
		// The key is a file's name, not a path out of the directory.
		if path == "" || key == "" || key != filepath.Base(key) || key == ".." || !isInAllowedDir(path, allowed) {
			return "", errNotFound
		}
		entries, err := o.ReadDir(path)
		if err != nil {
			return "", errNotFound
		}
		for _, e := range entries {
			if e.Name() != key || e.IsDir() {
				continue
			}
			data, err := o.readText(filepath.Join(path, key))
			if err != nil {
				return "", fmt.Errorf("could not read file %s: %w", filepath.Join(path, key), err)
			}
			if len(data) > maxProviderFileLen {
				return "", fmt.Errorf("file %s is larger than 1 MiB", filepath.Join(path, key))
			}
			return string(data), nil
		}
		return "", errNotFound
	}
}

func newEnvProvider(o Options, allowed *regexp.Regexp) provider {
	return func(path, key string) (string, error) {
		if path != "" {
			return "", fmt.Errorf("a variable of an environment provider must not have a path, but this one has: %s", path)
		}
		v, ok := lookupEnv(o.Environ, key)
		if !ok || !allowed.MatchString(key) {
			return "", errNotFound
		}
		return v, nil
	}
}
