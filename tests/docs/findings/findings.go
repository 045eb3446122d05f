package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// folders are the parts of findings/, with what each is about. The first is what users of Kafka meet.
var folders = []struct{ name, title, about string }{
	{"kafka", "What users of Kafka meet", "Clients, Kafka Connect and connectors, Kafka Streams, schema registries, stream processors, and tools for Kafka"},
	{"formats", "Formats", "The formats of the schema registry and of connectors: Avro, Protobuf, JSON Schema and Parquet"},
}

// listName is the name of each page with a list.
const listName = "README.md"

const intro = `# Findings

Each script shows that other software does something surprising with valid input, without Barnabas. None of it is a bug of Barnabas.
Run one by its name, such as ` + "`findings/kafka/kcat-waits-for-a-full-buffer.sh`" +
	`. It installs fixed versions in a temporary folder and removes them at the end.
It exits with 0 if the software still behaves so. If not, it fails and says that this has changed.
The comment at the start of a script has the details, the tools that it needs, and often a way to avoid the surprise.
The tables are made of these comments by ` + "`go run ./tests/docs/findings`" + `.
`

// A finding is what the head of a script says.
type finding struct {
	file     string // its name in the folder
	product  string // with its version
	surprise string // in one sentence
}

// maxSurprise is how many characters a surprise may have, so that the tables stay readable.
const maxSurprise = 110

// version matches versions such as 1.7.1, 2.0.0b7 and SRU2025-10.3.19.
var version = regexp.MustCompile(`[0-9]+(\.[0-9A-Za-z-]+)+`)

// parse reads the head of a script, the comment at its start:
//
//	#!/usr/bin/env bash
//	# <product> <version>.
//	# Surprise: <one sentence>.
//	#
//	# <what happens, what was expected, what is seen, what the script needs>
//
// It returns an error if a part is missing, or if the rest of the script does not name each
// version of the head: it would then install whichever version is the newest.
func parse(file string, script []byte) (finding, error) {
	var head []string
	rest := string(script)
	for strings.HasPrefix(rest, "#") {
		line, after, _ := strings.Cut(rest, "\n")
		head, rest = append(head, line), after
	}
	if len(head) < 5 || head[0] != "#!/usr/bin/env bash" || head[3] != "#" {
		return finding{}, fmt.Errorf("the head is not: #!/usr/bin/env bash, product, surprise, an empty comment, description")
	}
	product, okProduct := sentence(head[1], "# ")
	surprise, okSurprise := sentence(head[2], "# Surprise: ")
	if !okProduct || !okSurprise {
		return finding{}, fmt.Errorf("lines 2 and 3 are not %q and %q", "# <product> <version>.", "# Surprise: <sentence>.")
	}
	if n := utf8.RuneCountInString(surprise); n > maxSurprise {
		return finding{}, fmt.Errorf("the surprise has %d characters, more than %d", n, maxSurprise)
	}
	for _, start := range []string{"# Guessed before", "# Seen: ", "# Needs "} {
		if !slices.ContainsFunc(head, func(line string) bool { return strings.HasPrefix(line, start) }) {
			return finding{}, fmt.Errorf("no line of the head starts with %q", start)
		}
	}
	versions := version.FindAllString(product, -1)
	if len(versions) == 0 {
		return finding{}, fmt.Errorf("line 2 has no version: %s", product)
	}
	for _, v := range versions {
		if !strings.Contains(rest, v) {
			return finding{}, fmt.Errorf("line 2 names version %s, and the script does not install it", v)
		}
	}
	return finding{file: file, product: strings.TrimSuffix(product, "."), surprise: surprise}, nil
}

// sentence returns what follows start in a line of the head, if that ends with a period.
func sentence(line, start string) (string, bool) {
	text, ok := strings.CutPrefix(line, start)
	return text, ok && len(text) > 1 && strings.HasSuffix(text, ".")
}

// pages returns the lists by their paths below dir: README.md has the first folder, and each other folder has a README.md of its
// own. It fails if a script has no proper head.
func pages(dir string) (map[string][]byte, error) {
	first, others := folders[0], folders[1:]
	front := bytes.NewBufferString(intro)
	fmt.Fprintf(front, "\n## %s\n\n%s.\n", first.title, first.about)
	if err := writeTable(front, filepath.Join(dir, first.name), first.name+"/"); err != nil {
		return nil, err
	}
	front.WriteString("\n## Other lists\n\n")
	all := map[string][]byte{}
	for _, folder := range others {
		path := folder.name + "/" + listName
		fmt.Fprintf(front, "- [%s](%s): %s.\n", folder.title, path, folder.about)
		page := new(bytes.Buffer)
		fmt.Fprintf(page, "# %s\n\n%s.\n[Findings](../%s) says what these scripts are, and how to run one.\n", folder.title, folder.about, listName)
		if err := writeTable(page, filepath.Join(dir, folder.name), ""); err != nil {
			return nil, err
		}
		all[path] = page.Bytes()
	}
	all[listName] = front.Bytes()
	return all, nil
}

// writeTable writes a row for each script in dir. Its link begins with linkPrefix.
func writeTable(page *bytes.Buffer, dir, linkPrefix string) error {
	page.WriteString("\n| script | product | surprise |\n|---|---|---|\n")
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		if file.Name() == listName {
			continue
		}
		path := filepath.Join(dir, file.Name())
		script, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		f, err := parse(file.Name(), script)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		fmt.Fprintf(page, "| [%s](%s%s) | %s | %s |\n",
			strings.TrimSuffix(f.file, ".sh"), linkPrefix, f.file, cell(f.product), cell(f.surprise))
	}
	return nil
}

// cell escapes what Markdown would take for more than text in a table.
func cell(text string) string {
	return strings.NewReplacer("|", `\|`, "<", "&lt;", "*", `\*`).Replace(text)
}
