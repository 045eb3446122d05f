//go:build long

package schemas

import (
	"archive/zip"
	"encoding/base64"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func readProtoFiles(t *testing.T, folder fs.FS) protoFiles {
	files := protoFiles{}
	check(t, fs.WalkDir(folder, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".proto") {
			return err
		}
		text, err := fs.ReadFile(folder, name)
		files[name] = string(text)
		return err
	}))
	return files
}

// googleAPIs returns the files without those that are built in, and what each of them imports.
func googleAPIs(t *testing.T) (files, builtIn protoFiles, directImports func(path string) []string) {
	folder, err := peers.CacheFor(t).GoogleAPIs()
	check(t, err)
	files, builtIn = readProtoFiles(t, os.DirFS(folder)), protoFiles{}
	for name, text := range files {
		if dir := path.Dir(name); dir == "google/type" {
			builtIn[name] = text
			delete(files, name)
		} else if strings.HasPrefix(name, "google/protobuf/") {
			delete(files, name)
		}
	}
	imports := map[string][]string{}
	for name := range files {
		imports[name] = files.directImports(name)
	}
	return files, builtIn, func(path string) []string { return imports[path] }
}

// Each file is registered with its imports as references, as a serializer does it.
func TestOutsideGoogleAPIsRegister(t *testing.T) {
	files, _, directImports := googleAPIs(t)
	c := registryAt(t, startBroker(t, false).port)
	done, registered, tooLarge := map[string]bool{}, 0, 0
	register := func(name string) {
		if done[name] {
			return
		}
		done[name] = true
		if (document.Options{}).CheckSize(files[name], files.allImports(name, directImports)) != nil {
			tooLarge++
			return
		}
		schema := sr.Schema{Type: sr.TypeProtobuf, Schema: files[name]}
		for _, imported := range directImports(name) {
			schema.References = append(schema.References, sr.SchemaReference{Name: imported, Subject: imported, Version: 1})
		}
		if _, err := c.RegisterSchema(t.Context(), name, schema, -1, -1); err != nil {
			t.Errorf("%s: %v", name, err)
			return
		}
		registered++
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, imported := range files.allImports(name, directImports) {
			register(imported.Name)
		}
		register(name)
	}
	t.Logf("%d files are registered; %d have more than 1 MiB with their imports", registered, tooLarge)
}

// A file, the compiler's descriptor of it and our own descriptor have the same normal form, and records can be converted.
// The test takes every tenth folder, and google/type, whose files must be like the built-in ones.
func TestOutsideGoogleAPIsAreReadAsByACompiler(t *testing.T) {
	files, builtIn, directImports := googleAPIs(t)
	maps.Copy(files, builtIn)
	folders := map[string][]string{}
	for name := range files {
		if (document.Options{}).CheckSize(files[name], files.allImports(name, directImports)) == nil {
			folders[path.Dir(name)] = append(folders[path.Dir(name)], name)
		}
	}
	count := 0
	for i, folder := range slices.Sorted(maps.Keys(folders)) {
		if i%10 != 0 && folder != "google/type" {
			continue
		}
		compiled, err := files.compile(t, folders[folder]...)
		if err != nil {
			t.Logf("the compiler rejects %s: %v", folder, err)
			continue
		}
		for _, fd := range compiled {
			checkLikeCompiled(t, files[fd.Path()], files.allImports(fd.Path(), directImports), fd)
			count++
		}
	}
	t.Logf("%d files", count)
}

func checkLikeCompiled(t *testing.T, text string, imports []document.Import, fd protoreflect.FileDescriptor) {
	parse := func(text string, imports ...document.Import) *protobuf.Schema {
		s, err := protobuf.Parse(text, imports...)
		if err != nil {
			t.Fatalf("%s: %v", fd.Path(), err)
		}
		return s
	}
	s := parse(text, imports...)
	data, err := proto.Marshal(protodesc.ToFileDescriptorProto(fd))
	check(t, err)
	serialized, err := s.Serialized()
	check(t, err)
	normal := s.Text(true)
	for name, other := range map[string]string{"the compiler's descriptor": base64.StdEncoding.EncodeToString(data),
		"our descriptor": serialized, "the normal form": normal} {
		if got := parse(other, imports...).Text(true); got != normal {
			gotLines, lines := strings.Split(got, "\n"), strings.Split(normal, "\n")
			for len(gotLines) > 1 && len(lines) > 1 && gotLines[0] == lines[0] {
				gotLines, lines = gotLines[1:], lines[1:]
			}
			t.Errorf("%s: %s has %.200q in place of %.200q", fd.Path(), name, gotLines[0], lines[0])
		}
	}
	if form, err := protobuf.CanonicalForm(normal); err != nil || form != s.CanonicalForm(true) {
		t.Errorf("%s: the stored text has another form: %v", fd.Path(), err)
	}
	if fd.Messages().Len() == 0 {
		return
	}
	if _, err := s.Decode([]byte{0}, 1<<20); err != nil {
		t.Errorf("%s: %v", fd.Path(), err)
	}
	if fd.Package() == "google.type" {
		user := "message M { optional " + string(fd.Messages().Get(0).FullName()) + " m = 1; }"
		real, builtIn := parse(user, document.Import{Name: fd.Path(), Text: text}), parse(user)
		if problems, err := real.Reads(builtIn); err != nil || len(problems) > 0 {
			t.Errorf("%s is not like the built-in file: %v, %v", fd.Path(), problems, err)
		}
	}
}

// openTelemetryReleases have their .proto files in a package.
var openTelemetryReleases = strings.Fields("1.1.0 1.2.0 1.3.1 1.3.2 1.4.0 1.5.0 1.6.0 1.7.0 1.8.0 1.9.0 1.10.0 1.11.0")

// No change between two releases that the check accepts loses a value, in either direction.
func TestOutsideOpenTelemetryHistory(t *testing.T) {
	var releases []protoFiles
	for _, release := range openTelemetryReleases {
		name, err := peers.CacheFor(t).OpenTelemetryProtos(release)
		check(t, err)
		jar, err := zip.OpenReader(name)
		check(t, err)
		releases = append(releases, readProtoFiles(t, jar))
		check(t, jar.Close())
	}
	r := rand.New(rand.NewPCG(1, 0))
	accepted, rejected := 0, 0
	last := map[string]protoVersion{}
	for i, files := range releases {
		for _, name := range slices.Sorted(maps.Keys(files)) {
			now, ok := readProtoVersion(t, files, name)
			if !ok {
				t.Fatalf("the compiler rejects %s of %s", name, openTelemetryReleases[i])
			}
			before, existed := last[name]
			last[name] = now
			if !existed {
				continue
			}
			for _, pair := range [][2]protoVersion{{now, before}, {before, now}} {
				problems, err := pair[0].ours.Reads(pair[1].ours)
				check(t, err)
				if len(problems) > 0 {
					rejected++
				} else if loss := findLoss(r, pair[0].compiled.Messages(), pair[1].compiled.Messages()); loss != "" {
					t.Errorf("%s of %s is accepted, but %s", name, openTelemetryReleases[i], loss)
				} else {
					accepted++
				}
			}
		}
	}
	t.Logf("%d changes are accepted and %d rejected", accepted, rejected)
	if rejected == 0 {
		t.Error("no change is rejected")
	}
}
