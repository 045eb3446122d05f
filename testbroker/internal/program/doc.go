// Package program finds the program barnabas that matches this module, and builds it if necessary.
//
// A source is where the module has come from: a published version, or a clone of the repository. The program that matches has the
// same source. Each source has a directory in the user's cache:
//
//	barnabas       the program; it is replaced only by a rename, so that a running one is not disturbed
//	built-from     the stamp of the source from which the program was built
//	on-path        whether the program on the PATH matches, so that not every test process has to ask it
//	lock           held during a build, so that processes share one
//	scratch/       the temporary files of the build
//
// [Find] is safe for concurrent use, also by several processes.
package program
