// Command othersystems checks the types of the program, and of package brokertest, for the systems that they are written for beside
// Linux. It compiles nothing, which would take minutes for each system.
package main

import (
	"fmt"
	"os"

	"golang.org/x/tools/go/packages"
)

func main() {
	failed := false
	for _, system := range []string{"darwin", "windows"} {
		all, err := packages.Load(&packages.Config{
			Env: append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0"),
			Mode: packages.NeedName | packages.NeedFiles | packages.NeedCompiledGoFiles | packages.NeedImports | packages.NeedDeps |
				packages.NeedTypes | packages.NeedTypesInfo | packages.NeedSyntax,
		}, "./brokertest", "./cmd/barnabas")
		if err != nil {
			fmt.Fprintln(os.Stderr, "othersystems:", err)
			os.Exit(1)
		}
		packages.Visit(all, nil, func(p *packages.Package) {
			for _, e := range p.Errors {
				failed = true
				fmt.Fprintf(os.Stderr, "%s: %v\n", system, e)
			}
		})
	}
	if failed {
		os.Exit(1)
	}
}
