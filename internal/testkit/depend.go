package testkit

import "os"

// DependOn makes go test run the caller's tests again when one of the files changes. A directory changes when it gains or loses
// a file. Call it in a test whose child process reads files of the repository: Go's test cache sees only the files that the
// test's own process opens or examines, and none before [testing.M.Run].
func DependOn(paths ...string) error {
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			return err
		}
	}
	return nil
}
