// Package platform contains the code that differs between operating systems: syncing files, disk space and process limits.
// Its functions return [errors.ErrUnsupported] if a system does not support the operation.
//
// Linux is the system that the broker is made for and tested on. The implementation for other systems is tested on Linux too, with
// the build tag "portable".
package platform
