package main

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/deploy/archive"
)

const pythonPackage = "barnabas_test_broker"

const wheelMetadata = `Metadata-Version: 2.1
Name: barnabas-test-broker
Version: %s
Summary: A real Kafka-compatible broker for tests, with a pytest fixture
License: Apache-2.0
Classifier: Framework :: Pytest
Classifier: Private :: Do Not Upload
Requires-Python: >=3.9
`

// writeWheels writes one wheel for each platform, in the binary distribution format of Python's packaging specifications.
func writeWheels(c contents, dir string) error {
	sources, err := archive.ReadDir(filepath.Join(c.sources, "python", pythonPackage), pythonPackage)
	if err != nil {
		return err
	}
	sources = slices.DeleteFunc(sources, func(e archive.Entry) bool { return strings.Contains(e.Name, "__pycache__") })
	version := c.versionOr("0.0.0+COMMIT")
	info := pythonPackage + "-" + version + ".dist-info/"
	for _, p := range c.programs {
		wheel := "Wheel-Version: 1.0\nGenerator: barnabas\nRoot-Is-Purelib: false\n"
		for tag := range strings.SplitSeq(p.wheel, ".") {
			wheel += "Tag: py3-none-" + tag + "\n"
		}
		entries := append(slices.Clone(sources), p.entry(pythonPackage+"/bin"),
			archive.Entry{Name: info + "LICENSE", Content: c.license},
			archive.Entry{Name: info + "METADATA", Content: fmt.Appendf(nil, wheelMetadata, version)},
			archive.Entry{Name: info + "WHEEL", Content: []byte(wheel)},
			archive.Entry{Name: info + "entry_points.txt", Content: []byte("[pytest11]\nbarnabas = " + pythonPackage + ".pytest_plugin\n")})
		entries = append(entries, record(info+"RECORD", entries))
		if err := archive.Zip(filepath.Join(dir, fmt.Sprintf("%s-%s-py3-none-%s.whl", pythonPackage, version, p.wheel)), entries); err != nil {
			return err
		}
	}
	return nil
}

// record returns the list of a wheel's files, with their hashes and sizes. It lists itself without them.
func record(name string, entries []archive.Entry) archive.Entry {
	var list []byte
	for _, e := range entries {
		sum := sha256.Sum256(e.Content)
		list = fmt.Appendf(list, "%s,sha256=%s,%d\n", e.Name, base64.RawURLEncoding.EncodeToString(sum[:]), len(e.Content))
	}
	return archive.Entry{Name: name, Content: append(list, name+",,\n"...)}
}
