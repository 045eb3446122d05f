package imageenv

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestPageListsEachVariable(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/image.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| variable | handling | meaning |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	name := regexp.MustCompile("`([^`]+)`(\\*?)")
	listed := map[string]Variable{}
	for row := range strings.Lines(table) {
		cells := strings.Split(row, "|")
		for _, m := range name.FindAllStringSubmatch(cells[1], -1) {
			listed[m[1]] = Variable{Name: m[1], Handling: Handling(strings.TrimSpace(cells[2])), FromFile: m[2] != ""}
		}
	}
	for _, v := range Variables() {
		v.Reason = ""
		if listed[v.Name] != v {
			t.Errorf("the page has %+v, and the code %+v", listed[v.Name], v)
		}
		delete(listed, v.Name)
	}
	if len(listed) > 0 {
		t.Errorf("the code lacks %v", slices.Sorted(maps.Keys(listed)))
	}
}

// Each variable is tried alone. One that is marked as used may be silent here: package config tests its effect.
func TestVariablesAreHandledAsListed(t *testing.T) {
	noFiles := Files{
		ReadFile: func(string) ([]byte, error) { return nil, os.ErrNotExist },
		ReadDir:  func(string) ([]os.DirEntry, error) { return nil, os.ErrNotExist },
	}
	for _, v := range Variables() {
		c := Open([]string{v.Name + "=yes"}, "", noFiles)
		c.Translate(Input{})
		if isRejected := len(c.Rejections) > 0; isRejected != (v.Handling == Rejected) {
			t.Errorf("%s: rejections are %v", v.Name, c.Rejections)
		}
		if isUnused := slices.Contains(c.Unused, v.Name); isUnused != (v.Handling == Unused) {
			t.Errorf("%s: unused are %v", v.Name, c.Unused)
		}
		c = Open([]string{v.Name + "_FILE=/missing"}, "", noFiles)
		if isRead := len(c.Rejections) > 0; isRead != v.FromFile {
			t.Errorf("%s_FILE: rejections are %v", v.Name, c.Rejections)
		}
	}
}
