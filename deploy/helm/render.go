// Command helm renders the chart in barnabas/ to plain manifests for users without Helm. It needs helm on the PATH.
package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// manifests are the files that are written, and the values they are rendered with.
var manifests = map[string]string{
	"../kubernetes/single-node.yaml": "{standalone: true, security: {enabled: true}}",
}

func main() {
	for file, values := range manifests {
		content, err := helmTemplate("barnabas", "barnabas", values)
		if err == nil {
			err = os.WriteFile(file, []byte(content), 0o644)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "helm:", err)
			os.Exit(1)
		}
	}
}

// helmTemplate returns the manifests of a release of the chart in dir, for the namespace default. The values are YAML, and
// the flags are passed to helm.
func helmTemplate(release, dir, values string, flags ...string) (string, error) {
	args := slices.Concat([]string{"template", release, dir, "--namespace", "default"}, flags, []string{"--values", "-"})
	var stderr strings.Builder
	cmd := exec.Command("helm", args...)
	cmd.Stdin = strings.NewReader(values)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, stderr.String())
	}
	return normalize(string(out)), nil
}

// normalize makes helm's output independent of its version. It orders the documents by the names of their templates, and
// removes the comments and blank lines that helm adds.
func normalize(output string) string {
	byTemplate := map[string]string{}
	for _, document := range strings.Split(output, "---\n# Source: ")[1:] {
		template, content, _ := strings.Cut(document, "\n")
		byTemplate[template] += "---\n" + strings.TrimSpace(content) + "\n"
	}
	var b strings.Builder
	for _, template := range slices.Sorted(maps.Keys(byTemplate)) {
		b.WriteString(byTemplate[template])
	}
	return b.String()
}
