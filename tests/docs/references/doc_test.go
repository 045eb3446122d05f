// Package references_test checks that all that the Markdown pages name exists: pages and their headings, files, make targets,
// commands and their flags, settings, metrics and names in the code. It reads the source and compiles none of it.
package references_test
