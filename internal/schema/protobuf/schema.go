package protobuf

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Schema is a parsed .proto file.
type Schema struct {
	text     string
	file     *file
	files    []*file // the references, then file
	symbols  *symbols
	size     int // of the texts of all files, in bytes
	maxBytes int // the limit under which it was read

	dataTypes func() (*dataTypes, error) // builds them once
}

// fileName is the name of the schema itself in error messages.
const fileName = "(schema)"

// Parse is ParseWith for a new schema under the default limit.
func Parse(text string, imports ...document.Import) (*Schema, error) {
	return ParseWith(document.Options{}, text, imports...)
}

// ParseWith reads a schema. Each import comes after those that it refers to. The files google/protobuf/…, google/type/… and
// confluent/… need no import here. With options.Lenient only the grammar is checked, and types may be missing.
func ParseWith(options document.Options, text string, imports ...document.Import) (*Schema, error) {
	if err := options.CheckSize(text, imports); err != nil {
		return nil, err
	}
	s := &Schema{text: text, size: len(text), maxBytes: options.Limit()}
	budget := options.NewBudget()
	for _, i := range imports {
		name := i.Name
		if name == fileName { // the comparison knows the schema itself by that name
			name += " "
		}
		f, err := parseFile(name, i.Text, budget)
		if err != nil {
			return nil, err
		}
		s.files, s.size = append(s.files, f), s.size+len(i.Text)
	}
	var err error
	if s.file, err = parseFile(fileName, text, budget); err != nil {
		return nil, err
	}
	if s.file.lineEndsErr != nil && !options.Lenient {
		return nil, s.file.lineEndsErr
	}
	s.files = append(s.files, s.file)
	if s.symbols, err = link(builtInFiles(), s.files, budget); err != nil {
		return nil, err
	}
	if err := decodeOptions(s.files, s.symbols, budget); err != nil {
		return nil, err
	}
	for _, f := range s.files {
		f.applyFeatures()
	}
	if err := budget.Spend(nameFactor * s.symbols.fullNamesSize(s.file)); err != nil {
		return nil, err
	}
	if !options.Lenient {
		if err := checkFile(s.file, s.symbols); err != nil {
			return nil, err
		}
	}
	s.dataTypes = sync.OnceValues(s.buildDataTypes)
	return s, nil
}

// decodeBase64 returns nil for the text of a .proto file, which always contains a character that is not valid in base64.
func decodeBase64(text string) []byte {
	if strings.ContainsAny(text, ";{") {
		return nil
	}
	data, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil || len(data) == 0 {
		return nil
	}
	return data
}

// parseFile reads one file, without resolving names.
func parseFile(name, text string, budget *document.Budget) (*file, error) {
	if data := decodeBase64(text); data != nil {
		return readDescriptor(name, data, budget)
	}
	return parseText(name, text, budget)
}

// Text returns the text to store. That is the text as it was given, with its comments, or with normalize the normal form,
// which is the same for a .proto file and for what serializers generate from it.
//
// A descriptor becomes a text, which all clients can read. It stays a descriptor if it has groups, an edition, or options
// that are not declared.
func (s *Schema) Text(normalize bool) string {
	if s.file.hasNoText || (!normalize && !s.file.isDescriptor) {
		return s.text
	}
	return s.print(printer{normalize: normalize})
}

// TextWithoutExtensions returns the text without extensions and custom options, except Confluent's own options. The API
// calls this format ignore_extensions.
func (s *Schema) TextWithoutExtensions() string {
	if s.file.hasNoText {
		return s.text
	}
	return s.print(printer{ignoreExtensions: true})
}

func (s *Schema) print(p printer) string {
	var text bytes.Buffer
	p.out, p.symbols = &text, s.symbols
	p.printFile(s.file)
	return text.String()
}

// Serialized returns the schema as a FileDescriptorProto in base64. Options that are not declared and imports that are not
// found are left out. It fails for a stored schema whose types are not all found, because no client could load the result.
func (s *Schema) Serialized() (string, error) {
	if s.file.hasNoText {
		return s.text, nil
	}
	var c checker
	c.checkTypeNames(s.file)
	if c.err != nil {
		return "", c.err
	}
	w := newDescriptorWriter(s.file, s.symbols)
	w.writeString(tagName, "default") // as Confluent's registry names it
	w.writeFile()
	w.writeImports()
	return base64.StdEncoding.EncodeToString(w.data), nil
}

// CanonicalForm returns a digest of a stored text. Texts have the same one if they differ only in white space, comments
// and the order of different kinds of declarations. It does not need the imports.
func CanonicalForm(text string) (string, error) {
	if decodeBase64(text) != nil {
		return digestOf(text), nil
	}
	f, err := parseText(fileName, text, document.Stored().NewBudget())
	if err != nil {
		return "", err
	}
	return digestOfPrinted(printer{}, f), nil
}

// CanonicalForm returns what the function CanonicalForm returns for s.Text(normalize).
func (s *Schema) CanonicalForm(normalize bool) string {
	if s.file.hasNoText {
		return digestOf(s.text)
	}
	return digestOfPrinted(printer{symbols: s.symbols, normalize: normalize}, s.file)
}

func digestOf(text string) string {
	digest := sha256.Sum256([]byte(text))
	return string(digest[:])
}

func digestOfPrinted(p printer, f *file) string {
	digest := sha256.New()
	p.out = digest
	p.printFile(f)
	return string(digest.Sum(nil))
}

// Imports returns the files that a .proto file imports, without those that are built in.
func Imports(text string) (names []string, _ error) {
	f, err := parseText(fileName, text, document.Stored().NewBudget())
	if err = cmp.Or(err, f.lineEndsErr); err != nil {
		return nil, err
	}
	for _, i := range f.imports {
		if !slices.ContainsFunc(builtInFiles(), func(b *file) bool { return b.name == i.path }) {
			names = append(names, i.path)
		}
	}
	return names, nil
}
