// Command othersystems checks the types of the program, of package brokertest and of the module testbroker, for the systems that they
// are written for beside Linux. It compiles nothing, which would take minutes for each system.
package main

import (
	"fmt"
	"os"

	"golang.org/x/tools/go/packages"
)

func main() {
	failed := false
	for _, system := range []string{"darwin", "windows"} {
		for _, problem := range append(check(system, ".", "./brokertest", "./cmd/barnabas"), check(system, "testbroker", "./...")...) {
			failed = true
			fmt.Fprintf(os.Stderr, "%s: %v\n", system, problem)
		}
	}
	if failed {
		os.Exit(1)
	}
}

// check returns the errors that packages of the module in dir have on a system.
func check(system, dir string, patterns ...string) (problems []error) {
	all, err := packages.Load(&packages.Config{
		Dir: dir, Env: append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0"),
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedCompiledGoFiles | packages.NeedImports | packages.NeedDeps |
			packages.NeedTypes | packages.NeedTypesInfo | packages.NeedSyntax,
	}, patterns...)
	if err != nil {
		return []error{err}
	}
	packages.Visit(all, nil, func(p *packages.Package) {
		for _, e := range p.Errors {
			problems = append(problems, e)
		}
	})
	return problems
}
