package references_test

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/markdown"
)

// foreign lists names that the checks cannot resolve: those of other software, and ours that only look like settings or metrics.
var foreign = strings.Fields(`
	cruiseControl kafkaContainer kafkaExporter spec.kafka.config spec.kafka.template tieredStorage
	MemoryMax LoadCredential producer.properties kafka.truststore.pem
	java.security jdk.certpath.* jdk.disabled.* kerberos.removeHostFromPrincipal kerberos.removeRealmFromPrincipal
	org.apache.kafka.common.DirectoryId RecordNameStrategy service.VerifyAPREQ Conn.ReadBatch
	barnabas.incidents barnabas.initial.controllers barnabas.initial.features barnabas.metadata.dir barnabas.metadata.version barnabas_test_broker.Broker
	normalize.schemas hostPath subPath podSecurityContext.runAsUser
	schema.history.internal.kafka.bootstrap.servers snapshot.mode config.properties.exclude
`)

func TestPagesNameOnlyWhatExists(t *testing.T) {
	tr := theTree(t)
	used := set{}
	for _, page := range slices.Sorted(maps.Keys(tr.text)) {
		if path.Ext(page) != ".md" {
			continue
		}
		for _, m := range tr.missingIn(page, tr.text[page]) {
			used[m.name] = true
			if !slices.Contains(foreign, m.name) {
				t.Errorf("%s:%d: there is no %s %s", page, m.line, m.kind, m.name)
			}
		}
	}
	for _, name := range foreign {
		if !used[name] {
			t.Logf("%s need not be in the list of foreign names", name)
		}
	}
}

var pageInCode = regexp.MustCompile(`(?:^|[^\w/.-]|\.\./|/barnabas/blob/\w+/)(docs/[\w/.-]+\.md)(?:#([\w-]+))?`)

// Comments, messages, charts and alerts send their readers to pages.
func TestCodeNamesOnlyPagesThatExist(t *testing.T) {
	tr := theTree(t)
	for name, text := range tr.text {
		for line := range strings.Lines(text) {
			if !strings.Contains(line, "docs/") || path.Ext(name) == ".md" {
				continue
			}
			for _, m := range pageInCode.FindAllStringSubmatch(line, -1) {
				if !tr.hasTarget(m[1], m[2]) {
					t.Errorf("%s: there is no page %s %s", name, m[1], m[2])
				}
			}
		}
	}
}

// The index is for users, so it leaves out the decisions. CONTRIBUTING.md links to their directory.
func TestIndexLinksToEveryPage(t *testing.T) {
	tr := theTree(t)
	for name := range tr.text {
		page, inDocs := strings.CutPrefix(name, "docs/")
		needsLink := inDocs && path.Ext(page) == ".md" && page != "README.md" && path.Dir(page) != "decisions"
		if needsLink && !strings.Contains(tr.text["docs/README.md"], "]("+page+")") {
			t.Errorf("docs/README.md has no link to %s", page)
		}
	}
}

func TestDecisionListsEveryLibrary(t *testing.T) {
	tr := theTree(t)
	const page = "docs/decisions/0002-dependencies.md"
	required := regexp.MustCompile(`(?m)^(?:\t|require )(?:github\.com/)?(\S+?)(?:/v\d+)? v\S+$`)
	for name, text := range tr.text {
		if path.Base(name) != "go.mod" {
			continue
		}
		for _, m := range required.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(tr.text[page], m[1]) && m[1] != "barnabas-broker/barnabas" {
				t.Errorf("%s lacks %s of %s", page, m[1], name)
			}
		}
	}
}

func TestStaleReferencesAreFound(t *testing.T) {
	tr := theTree(t)
	for good, stale := range map[string]string{
		"[a](guides/install.md)":            "[a](install.md)",
		"[a](guides/install.md#container)":  "[a](guides/install.md#no-container)",
		"See broker/apis.go.":               "See broker/gone.go.",
		"`handle_*.go`":                     "`nothing_*.go`",
		"`go test ./tests/docs`":            "`go test ./tests/gone`",
		"`make build`":                      "`make gone`",
		"```\nmake build\n```":              "```\nmake gone\n```",
		"`make test-long ONLY=log`":         "`make test-long ONLY=docs`",
		"```\nmake test-long ONLY=acl\n```": "```\nmake test-long ONLY=gone\n```",
		"`barnabas topic list`":             "`barnabas topic gone`",
		"`barnabas start\n--import`":        "`barnabas start\n--gone`",
		"`log.retention.ms=1`":              "`log.retention.gone=1`",
		"`listener.name.a.ssl.client.auth`": "`listener.name.a.ssl.gone`",
		"```\nbarnabas.durable=on\n```":     "```\nbarnabas.authentication.timeout.ms=1\n```",
		"`persistence.size`":                "`persistence.gone`",
		"`barnabas_log_dir_full`":           "`barnabas_log_dir_gone`",
		"`Log.Append`":                      "`Broker.Truncate`",
		"`replica.Log.Append`":              "`broker.Log.Append`",
		"`brokertest.Start(t)`":             "`brokertest.Gone(t)`",
		"`apiTable`":                        "`goneTable`",
		"| `TestImportsGoDown` | a row |":   "| `TestGone` | a row |",
	} {
		if found := tr.missingIn("docs/README.md", good); len(found) != 0 {
			t.Errorf("%q: %v is reported", good, found)
		}
		if found := tr.missingIn("docs/README.md", stale); len(found) != 1 {
			t.Errorf("%q: %v is reported, want one", stale, found)
		}
	}
}

// missing is something that a page names and that does not exist.
type missing struct {
	line       int // where its paragraph begins
	kind, name string
}

// checker collects what is missing in one page.
type checker struct {
	*tree
	page  string
	line  int
	found []missing
}

func (c *checker) need(exists bool, kind, name string) {
	if !exists {
		c.found = append(c.found, missing{line: c.line, kind: kind, name: name})
	}
}

var (
	codeSpan = regexp.MustCompile("`([^`]+)`")
	link     = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)|(?:src|href|srcset)="([^"]+)"`)
)

func (tr *tree) missingIn(page, text string) []missing {
	c := &checker{tree: tr, page: page}
	// These pages are about other software, or about the past.
	linksOnly := strings.Contains(page, "/testdata/") || page == "CHANGELOG.md"
	for _, b := range markdown.Blocks(text) {
		c.line = b.Line
		if b.Kind == markdown.Code {
			for _, line := range b.Lines {
				c.checkCodeLine(line)
				c.line++
			}
			continue
		}
		text := b.Text()
		for _, m := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
			c.checkLink(m[1] + m[2])
		}
		if linksOnly {
			continue
		}
		c.checkPaths(link.ReplaceAllString(text, " "))
		for _, m := range codeSpan.FindAllStringSubmatch(text, -1) {
			c.checkCommands(m[1])
			c.checkName(m[1])
		}
	}
	return c.found
}

func (c *checker) checkLink(url string) {
	if strings.Contains(url, ":") {
		return
	}
	file, anchor, _ := strings.Cut(url, "#")
	target := c.page
	if file != "" {
		target = path.Join(path.Dir(c.page), file)
	}
	c.need(c.hasTarget(target, anchor), "target of the link", url)
}

var notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)

// hasTarget reports whether a file exists, and has a heading with the anchor that GitHub gives it. An empty anchor asks for none.
func (tr *tree) hasTarget(file, anchor string) bool {
	if anchor == "" {
		return tr.paths[file]
	}
	seen := map[string]int{}
	for _, b := range markdown.Blocks(tr.text[file]) {
		if b.Kind != markdown.Heading {
			continue
		}
		title := strings.ToLower(link.ReplaceAllString(strings.TrimLeft(b.Text(), "# "), ""))
		id := strings.ReplaceAll(notInAnchor.ReplaceAllString(title, ""), " ", "-")
		if anchor == id || anchor == fmt.Sprintf("%s-%d", id, seen[id]) {
			return true
		}
		seen[id]++
	}
	return false
}

var pathLike = regexp.MustCompile(`[\w*./<>$~:@-]+`)

// checkPaths checks the words that are names of Go files or pages, or begin with a directory of the root or beside the page.
func (c *checker) checkPaths(text string) {
	for _, word := range pathLike.FindAllString(text, -1) {
		name := path.Clean(strings.TrimRight(strings.ReplaceAll(word, "**", ""), ".:"))
		top, _, hasDirectory := strings.Cut(name, "/")
		switch {
		case strings.ContainsAny(name, "<>$~:@") || top == "" || top == "." || top == "..":
		case hasDirectory && (c.paths[top] || c.paths[path.Join(path.Dir(c.page), top)]), path.Ext(name) == ".go", path.Ext(name) == ".md":
			c.need(c.tails[name] || matchesAny(name, c.tails), "file", name)
		}
	}
}

func matchesAny(pattern string, names set) bool {
	for name := range names {
		if ok, _ := path.Match(pattern, name); ok {
			return true
		}
	}
	return false
}

var ourSetting = regexp.MustCompile(`\b(barnabas(\.\w+)+)=`)

func (c *checker) checkCodeLine(line string) {
	line, _, _ = strings.Cut(line, " # ")
	c.checkCommands(line)
	for _, m := range ourSetting.FindAllStringSubmatch(line, -1) {
		c.need(c.settings[m[1]], "setting", m[1])
	}
	if strings.HasPrefix(line, "go ") || strings.HasPrefix(line, "helm ") {
		c.checkPaths(line)
	}
}

var (
	makeCommand = regexp.MustCompile(`(?:^\s*|\$ |&& )make(?: -C \S+)?((?: [a-z][\w-]*)+)`)
	onlyPath    = regexp.MustCompile(`\bONLY=([a-z.][\w./-]*)`)
	ourCommand  = regexp.MustCompile(`(?:^\s*|\$ |&& |\| |-- |until )(barnabas [a-z][^|&;]*)`)
	commandWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
)

// hasLongTest reports whether name is a file with long tests, or a directory above one.
func (tr *tree) hasLongTest(name string) bool {
	for file := range tr.text {
		if strings.HasSuffix(file, "_long_test.go") && strings.HasPrefix(file+"/", name+"/") {
			return true
		}
	}
	return false
}

func (c *checker) checkCommands(text string) {
	for _, m := range makeCommand.FindAllStringSubmatch(text, -1) {
		for target := range strings.FieldsSeq(m[1]) {
			c.need(c.targets[target], "make target", target)
		}
	}
	for _, m := range onlyPath.FindAllStringSubmatch(text, -1) {
		c.need(c.hasLongTest(path.Clean(m[1])), "long test in", m[1])
	}
	for _, m := range ourCommand.FindAllStringSubmatch(text, -1) {
		command, rest := "barnabas", strings.Fields(m[1])[1:]
		for ; c.flags[command] == nil && len(rest) > 0 && commandWord.MatchString(rest[0]) && rest[0] != "help"; rest = rest[1:] {
			command += " " + rest[0]
			if _, exists := c.flags[command]; !exists {
				c.need(false, "command", command)
				return
			}
		}
		for _, word := range rest {
			if flag := longFlag.FindString(word); c.flags[command] != nil && flag != "" {
				c.need(c.flags[command][flag], "flag", command+" "+flag)
			}
		}
	}
}

var (
	// leadingName matches a name, with what may follow it: the value of a setting, arguments, or the fields of a literal.
	leadingName    = regexp.MustCompile(`^([A-Za-z_][\w*]*(?:\.[\w*]+)*)(?:$|=|\(|\{)`)
	listenerPrefix = regexp.MustCompile(`^listener\.name\.[^.]+\.([\w<>-]+\.sasl\.jaas\.config)?`)
	mixedCase      = regexp.MustCompile(`[a-z].*[A-Z]|[A-Z].*[a-z]`)
)

// checkName checks a code span that is a setting, a metric or a name in the code.
func (c *checker) checkName(span string) {
	m := leadingName.FindStringSubmatch(listenerPrefix.ReplaceAllString(span, ""))
	if m == nil {
		return
	}
	name := m[1]
	first, _, dotted := strings.Cut(name, ".")
	switch {
	case c.settings[name] || c.declared[name] || c.tails[name] || c.values[name]:
	case path.Ext(name) == ".go" || path.Ext(name) == ".md": // checkPaths has these
	case first == "broker" && c.declared["brokertest.Broker"+name[len(first):]]: // the variable of the examples
	case dotted && strings.Contains(name, "*"):
		c.need(matchesAny(name, c.settings) || matchesAny(name, c.words), "setting", name)
	case dotted && first == "barnabas":
		c.need(false, "setting", name)
	case strings.HasPrefix(name, "barnabas_") || strings.HasPrefix(name, "kafka_"):
		c.need(c.words[name] || strings.Contains(c.text["docs/reference/metrics.md"], strings.TrimRight(name, "*")), "metric", name)
	case dotted && mixedCase.MatchString(name) && (c.packages[first] || c.types[first]):
		c.need(false, "declaration", name)
	case dotted || mixedCase.MatchString(name):
		c.need(c.words[name], "setting or name", name)
	}
}
