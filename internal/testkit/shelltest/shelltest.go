// Package shelltest pastes suggested commands into real shells, and generates the names for them.
package shelltest

import (
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var seed = flag.Uint64("names-seed", 1, "the seed of the names in suggested commands")

// Names returns names that have gone wrong in commands, and then count generated ones. None of them can do harm, even if a shell runs
// it: the only command in them is the function mark of [Paste], and they have no slash and no tilde, so they name no file outside
// the shell's own directory.
func Names(t testing.TB, count int) []string {
	t.Logf("-names-seed=%d replays this run", *seed)
	names := []string{"billing", "a b", "größe", "--help", "-x", "--", "$(mark)", "a;mark", "*", "* ", "*\x00", " hr", "billing\x00-test",
		"a';mark;'", "a\t';mark;#", "a`mark`", "literal:hr"}
	plain := []string{"a", "hr", "é", " ", "-", "=", ",", ":", "*", "?", "[a]", "{a,b}", "#", "!", "%s", "@", "$a", "$(mark)", ";mark;", "|mark", "(", ")"}
	special := []string{"'", `"`, "`", `\`, "\x00", "\t", "\n", "\r", "\x1b", "\xff", "\u00a0", "\u2028", "&", "<", ">", "  "}
	random := rand.New(rand.NewPCG(*seed, 0))
	for range count {
		var name strings.Builder
		for range 1 + random.IntN(5) {
			parts := plain
			if random.IntN(6) == 0 {
				parts = special
			}
			name.WriteString(parts[random.IntN(len(parts))])
		}
		names = append(names, name.String())
	}
	return names
}

// Paste runs the lines in bash and in dash, and returns the arguments of each call of barnabas. The shells find no program: barnabas
// is a function that prints its arguments. The test fails if the shells disagree, or if a line does anything else.
func Paste(t testing.TB, lines ...string) (calls [][]string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), nil, 0o600); err != nil { // for a pattern that is not quoted to find
		t.Fatal(err)
	}
	script := `PATH=; barnabas() { printf '%s\0' "$@"; printf '\1'; }; mark() { echo a name has run >&2; }` + "\n" + strings.Join(lines, "\n") + "\n"
	dash := "dash"
	if exec.Command(dash, "-c", ":").Run() != nil {
		t.Log("dash is not installed, so sh stands in for it")
		dash = "sh"
	}
	var outputs []string
	for _, shell := range []string{"bash", dash} {
		var out, problems strings.Builder
		cmd := exec.Command(shell)
		cmd.Dir, cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, []string{"HOME=" + dir}, strings.NewReader(script), &out, &problems
		err := cmd.Run()
		if files, _ := os.ReadDir(dir); err != nil || problems.Len() > 0 || len(files) != 1 {
			t.Fatalf("%s: %v, %d files: %s\nafter pasting %.2000q", shell, err, len(files), &problems, lines)
		}
		outputs = append(outputs, out.String())
	}
	if outputs[0] != outputs[1] {
		t.Fatalf("bash reads %.2000q, and %s reads %.2000q", outputs[0], dash, outputs[1])
	}
	for call := range strings.SplitSeq(outputs[0], "\x01") {
		if call != "" {
			calls = append(calls, strings.Split(strings.TrimSuffix(call, "\x00"), "\x00"))
		}
	}
	return calls
}
